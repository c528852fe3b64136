// The console: what the members say of themselves, every two seconds, and a browser of keys.
// Everything comes from the API and /metrics, as for any client. Names, keys and values are only
// ever set as text.

const REFRESH_MS = 2000;
const ANSWER_MS = 4000;
const PAGE_KEYS = 100;
const HISTORY_MAX = 20;
const TEXT_BYTES = 64 * 1024; // of a value, shown
const HEX_BYTES = 4096; // of one that is no text
const EARLIER_BYTES = 200; // of a value in the history
const POINTS = 120; // of the chart
const WRITES = ["Put", "DeleteRange", "Txn"];
const MIB = 2 ** 20;

const $ = (selector) => document.querySelector(selector);
const element = (name, text = "", kind = "") => {
  const made = document.createElement(name);
  made.textContent = text;
  made.className = kind;
  return made;
};

// ---------------------------------------------------------------- calls

let token = ""; // kept nowhere but here

class Refused extends Error {
  constructor(answer) {
    super(answer.message ?? answer.error ?? "no answer");
    this.code = answer.code;
  }
}

async function call(path, request = {}, base = "") {
  const answer = await fetch(`${base}/v3/${path}`, {
    method: "POST",
    body: JSON.stringify(request),
    headers: token ? { Authorization: token } : {},
    signal: AbortSignal.timeout(ANSWER_MS),
  });
  const body = await answer.json();
  if (!answer.ok) throw new Refused(body);
  return body;
}

const encode = (bytes) => btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
const decode = (text) => Uint8Array.from(atob(text ?? ""), (char) => char.charCodeAt(0));
const utf8 = (text) => new TextEncoder().encode(text);

function shown(bytes, most = TEXT_BYTES) {
  const rest = (count) => (bytes.length > count ? `\n… ${bytes.length - count} more bytes` : "");
  try {
    const stream = bytes.length > most; // it is cut, perhaps in the middle of a character
    const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
    return decoder.decode(bytes.subarray(0, most), { stream }) + rest(most);
  } catch {
    const some = bytes.subarray(0, Math.min(most, HEX_BYTES));
    return [...some].map((b) => b.toString(16).padStart(2, "0")).join(" ") + rest(some.length);
  }
}

// ---------------------------------------------------------------- members

const LINE = /^([a-zA-Z_:]+)(?:\{(.*)\})? ([^ ]+)$/gm;

function read(text) {
  const figures = {}, calls = {}, syncs = new Map();
  for (const [, name, labels, value] of text.matchAll(LINE)) {
    figures[name] = (figures[name] ?? 0) + Number(value);
    if (name === "grpc_server_handled_total") {
      const method = /grpc_method="(\w+)"/.exec(labels)?.[1];
      calls[method] = (calls[method] ?? 0) + Number(value);
    } else if (name === "etcd_disk_wal_fsync_duration_seconds_bucket") {
      syncs.set(Number(/le="([^"]+)"/.exec(labels)[1].replace("+Inf", "Infinity")), Number(value));
    }
  }
  return { at: performance.now() / 1000, figures, calls, syncs };
}

async function sample(member) {
  // This page's own member has an address that surely works; the others have those they advertise.
  for (const base of [...(member.own ? [""] : []), ...(member.clientURLs ?? [])]) {
    try {
      const answer = await fetch(`${base}/metrics`, { signal: AbortSignal.timeout(ANSWER_MS) });
      if (answer.ok) return read(await answer.text());
    } catch {
      // The next address.
    }
  }
  return null;
}

const total = (sample, methods) => methods.reduce((sum, name) => sum + (sample.calls[name] ?? 0), 0);

function slowSync(now, then) {
  const counts = [...now.syncs].map(([bound, count]) => [bound, count - (then.syncs.get(bound) ?? 0)]);
  counts.sort(([one], [other]) => one - other);
  const all = counts.at(-1)?.[1] ?? 0;
  if (all <= 0) return "–";
  return (counts.find(([, count]) => count >= all * 0.99)[0] * 1000).toFixed(1);
}

const last = new Map(); // samples by member
const chart = { writes: [], reads: [] };

function memberRow(member, now, newest) {
  const row = element("tr");
  const name = member.name || "(not started)";
  const then = last.get(member.ID) ?? now;
  const add = (text, kind = "n") => row.append(element("td", text, kind));
  add(name, "");
  row.title = (member.clientURLs ?? []).join(", ");
  if (!now) {
    add("no answer", "bad-text");
    for (let i = 0; i < 10; i++) add("–");
    return { row, writes: 0, reads: 0 };
  }
  last.set(member.ID, now);
  const f = now.figures;
  const passed = now.at - then.at;
  const rate = (after, before) => (passed > 0 ? Math.max(0, after - before) / passed : 0);
  const writes = rate(total(now, WRITES), total(then, WRITES));
  const reads = rate(total(now, ["Range"]), total(then, ["Range"]));
  const well = f.etcd_server_has_leader && !f.racos_silent;
  add(f.racos_silent ? "recovering" : well ? "ok" : "no majority", well ? "" : "bad-text");
  add(writes.toFixed(0));
  add(reads.toFixed(0));
  add(slowSync(now, then));
  add(String(newest - f.etcd_debugging_mvcc_current_revision));
  add(String(f.racos_fragments_missing ?? 0));
  add(String(f.racos_leases ?? 0));
  add(String(f.etcd_debugging_mvcc_watch_stream_total ?? 0));
  add(`${(f.etcd_mvcc_db_total_size_in_use_in_bytes / MIB).toFixed(1)} MiB`);
  add(`${(f.process_resident_memory_bytes / MIB).toFixed(0)} MiB`);
  add((rate(f.process_cpu_seconds_total, then.figures.process_cpu_seconds_total) * 100).toFixed(0));
  return { row, writes, reads };
}

function draw(writes, reads) {
  chart.writes.push(writes);
  chart.reads.push(reads);
  const highest = Math.max(1, ...chart.writes, ...chart.reads);
  for (const [name, values] of Object.entries(chart)) {
    if (values.length > POINTS) values.shift();
    const points = values.map((value, i) => `${(i * 240) / (POINTS - 1)},${38 - (36 * value) / highest}`);
    $(`#chart-${name}`).setAttribute("points", points.join(" "));
  }
  const rates = [element("b", writes.toFixed(0), "writes"), " writes/s, "];
  $("#rates").replaceChildren(...rates, element("b", reads.toFixed(0), "reads"), " reads/s");
}

async function refresh() {
  const answer = await call("cluster/member/list", { linearizable: false });
  const own = answer.header.member_id;
  const members = (answer.members ?? []).map((member) => ({ ...member, own: member.ID === own }));
  members.sort((one, other) => (one.name ?? "").localeCompare(other.name ?? "", "en", { numeric: true }));
  const samples = await Promise.all(members.map(sample));
  const revision = (each) => each?.figures.etcd_debugging_mvcc_current_revision ?? 0;
  const newest = Math.max(...samples.map(revision));
  const rows = members.map((member, i) => memberRow(member, samples[i], newest));
  $("#members tbody").replaceChildren(...rows.map(({ row }) => row));
  const sum = (what) => rows.reduce((all, row) => all + row[what], 0);
  draw(sum("writes"), sum("reads"));
  const { alarms = [] } = await call("maintenance/alarm", { action: "GET" });
  const named = alarms.map(({ memberID, alarm }) => {
    const member = members.find(({ ID }) => ID === memberID)?.name ?? memberID ?? "the cluster";
    return element("li", `${alarm}: ${member}`);
  });
  $("#alarms").replaceChildren(...named);
  const up = samples.filter((each) => each?.figures.etcd_server_has_leader).length;
  const health = up === members.length && !alarms.length ? "good" : up ? "" : "bad";
  $("#health").className = alarms.length ? "bad" : health;
  $("#health").textContent = up ? `${up} of ${members.length} members serve` : "no majority";
}

async function watchMembers() {
  for (;;) {
    if (!document.hidden) {
      await guarded(refresh, "#health");
      await showPlaces().catch(() => {}); // the next time; the members' state tells what is wrong
    }
    await new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
  }
}

// ---------------------------------------------------------------- keys

const END = [0]; // every key from the first on

function prefixEnd(bytes) {
  const end = [...bytes];
  while (end.at(-1) === 255) end.pop();
  if (!end.length) return END;
  end[end.length - 1]++;
  return end;
}

// Answers come in any order: those to an earlier question than these are dropped.
let listing = null; // the page that is asked for next, or now: { from, end }
let entry = null; // the key that is open: { key }

async function list() {
  const asked = listing;
  const answer = await call("kv/range", {
    key: encode(asked.from), range_end: encode(asked.end), limit: PAGE_KEYS, keys_only: true,
  });
  if (asked !== listing) return;
  if (!$("#count").textContent) $("#count").textContent = `${answer.count ?? 0} keys`;
  const kvs = answer.kvs ?? [];
  for (const kv of kvs) {
    const row = element("tr"), name = element("td"), open = element("button", shown(decode(kv.key)));
    open.addEventListener("click", () => {
      for (const other of document.querySelectorAll("#keys [aria-current]")) other.removeAttribute("aria-current");
      row.setAttribute("aria-current", "true");
      guarded(() => show(kv.key));
    });
    name.append(open);
    row.append(name, element("td", kv.mod_revision, "n"), element("td", kv.version, "n"));
    $("#keys tbody").append(row);
  }
  listing = answer.more ? { from: [...decode(kvs.at(-1).key), 0], end: asked.end } : null;
  $("#more").hidden = !listing;
}

async function show(key) {
  keepPlace({ key: hex(decode(key)) });
  const asked = (entry = { key });
  const { kvs: [kv] = [] } = await call("kv/range", { key });
  if (asked !== entry) return;
  $("#entry").hidden = false;
  $("#entry h3").textContent = shown(decode(key));
  const facts = kv
    ? { bytes: decode(kv.value).length, revision: kv.mod_revision, created: kv.create_revision,
        version: kv.version, lease: kv.lease ? BigInt(kv.lease).toString(16) : "none" }
    : { deleted: "it is gone by now" };
  const pairs = Object.entries(facts).flatMap(([name, value]) => [element("dt", name), element("dd", value)]);
  $("#entry dl").replaceChildren(...pairs);
  $("#entry pre").textContent = kv ? shown(decode(kv.value)) : "";
  $("#entry ol").replaceChildren();
  $("#where").textContent = "";
  $("#places").hidden = true;
  place = null;
  if (!kv) return;
  await openPlaces(key, kv.mod_revision);
  await showHistory(asked, kv);
}

// Where a version lies, as this page's own member knows it: of itself from its log, of the others by
// what they last said.
const STATES = {
  here: "on disk",
  missing: "missing, will be fetched",
  fetched: "being rebuilt now",
  lost: "missing, and the others have too little to rebuild it",
  said: "on disk, by its own word",
  unsaid: "not confirmed yet",
};
let place = null; // the version that is shown: { key, revision }

async function showPlaces() {
  const asked = place;
  if (!asked) return;
  const address = `places?key=${hex(decode(asked.key))}&revision=${asked.revision}`;
  const answer = await fetch(address, {
    headers: token ? { Authorization: token } : {}, signal: AbortSignal.timeout(ANSWER_MS),
  });
  const found = await answer.json();
  if (asked !== place) return; // another one was opened meanwhile
  const holders = found.holders ?? [];
  const isSure = ({ state }) => state === "here" || state === "said";
  const sure = new Set(holders.filter(isSure).flatMap(({ fragments }) => fragments)).size;
  const coded = `${holders.length} fragments, one for each member; any ${found.needed} rebuild it. ` +
    `${sure} are known to be on disk.`;
  const text = !answer.ok ? found.message : found.coded ? coded : "Small: whole on every member.";
  $("#where").textContent = `Revision ${asked.revision}. ${text}`;
  $("#places").hidden = !holders.length;
  $("#places tbody").replaceChildren(...holders.map((holder) => {
    const { member, fragments, state, answers } = holder, row = element("tr");
    const said = (STATES[state] ?? state) + (answers ? "" : "; does not answer now");
    row.append(element("td", member || "(nobody)"), element("td", fragments.join(", ") || "–", "n"));
    row.append(element("td", said, answers && (isSure(holder) || state === "unsaid") ? "" : "bad-text"));
    return row;
  }));
}

function openPlaces(key, revision) {
  place = { key, revision };
  return showPlaces();
}

async function showHistory(asked, newest) {
  const { key } = asked;
  const add = (text, revision) => {
    if (asked !== entry) return;
    const item = element("li", text);
    if (revision) {
      const where = element("button", "where?");
      where.addEventListener("click", () => guarded(() => openPlaces(key, revision)));
      item.append(" ", where);
    }
    $("#entry ol").append(item);
  };
  for (let kv = newest, i = 0; Number(kv.version) > 1; i++) {
    if (i === HISTORY_MAX) return add("… older ones");
    try {
      const before = { key, revision: String(BigInt(kv.mod_revision) - 1n) };
      [kv] = (await call("kv/range", before)).kvs;
    } catch (error) {
      if (!/compacted/.test(error.message)) throw error;
      return add("older ones are compacted");
    }
    add(`${kv.mod_revision}: ${shown(decode(kv.value), EARLIER_BYTES)}`, kv.mod_revision);
  }
  if (!$("#entry ol").children.length) add("this is the first version");
}

// What is open is in the address, so that it can be kept and passed on: #prefix=..&key=..,
// the key's bytes in hexadecimal.
const hex = (bytes) => [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join("");
const unhex = (text) => Uint8Array.from(text.match(/../g) ?? [], (pair) => parseInt(pair, 16));

function keepPlace(change) {
  const place = new URLSearchParams(location.hash.slice(1));
  for (const [name, value] of Object.entries(change)) place.set(name, value);
  history.replaceState(null, "", `#${place}`);
}

// ---------------------------------------------------------------- the page

async function guarded(work, place = "#trouble") {
  try {
    if (place === "#trouble") $(place).textContent = "";
    await work();
  } catch (error) {
    // 16: the token is over. 3 and 7: nobody has said who he is, or may not do this.
    const unknown = error.code === 16 || /user name is empty/.test(error.message);
    if (unknown) {
      token = "";
      $("#login").hidden = false;
    }
    $(place).textContent = unknown ? "log in" : error.message;
    if (place === "#health") $(place).className = "bad";
  }
}

$("#search").addEventListener("submit", (event) => {
  event.preventDefault();
  $("#keys tbody").replaceChildren();
  $("#count").textContent = "";
  $("#more").hidden = true;
  const prefix = $("#search").elements.prefix.value, bytes = utf8(prefix);
  keepPlace({ prefix });
  listing = { from: bytes.length ? bytes : [0], end: prefixEnd(bytes) };
  guarded(list);
});
$("#more").addEventListener("click", () => guarded(list));
$("#login").addEventListener("submit", async (event) => {
  event.preventDefault();
  const { name, password } = $("#login").elements;
  try {
    const answer = await call("auth/authenticate", { name: name.value, password: password.value });
    token = answer.token;
    $("#login").hidden = true;
    $("#login output").textContent = password.value = "";
    $("#search").requestSubmit();
  } catch (error) {
    $("#login output").textContent = error.message;
  }
});

const opened = new URLSearchParams(location.hash.slice(1));
$("#search").elements.prefix.value = opened.get("prefix") ?? "";
$("#search").requestSubmit();
if (opened.get("key")) guarded(() => show(encode(unhex(opened.get("key")))));
watchMembers();
