# Each target sets up the virtual environment it needs; nothing is installed again while setup.cfg,
# pyproject.toml and .python-version are unchanged.

# No later one: rocksdict has no build for it yet.
VERSION := $(strip $(shell tr -d '\r' <.python-version))
FITS := sysconfig.get_python_version() == "$(VERSION)"
# Looked for only when .venv is made: the first of that version that was built with profiles, as
# those of distributions are (they save a fifth of the CPU: docs/bench.md); else the first at all.
FAST := __import__("ensurepip") and (sys.prefix == "/usr" \
	or "--enable-optimizations" in sysconfig.get_config_var("CONFIG_ARGS"))
is = $(1) -c 'import sys, sysconfig; sys.exit(not ($(2)))' 2>/dev/null
PYTHON ?= $(shell for test in '$(FAST)' True; do \
	for python in python3 python$(VERSION) /usr/bin/python$(VERSION); do \
	$(call is,$$python,$(FITS) and '"$$test"') && echo $$python && exit; done; done)
DATA ?= racos-cluster
# Not given: what the cluster in $(DATA) has, or port 2379 and 3 nodes.
PORT ?=
NODES ?=
MINUTES ?= 4
RATE ?= 150
SEED ?= 1
VENV := .venv
BIN := $(VENV)/bin
# Of conda-forge. Tests that need one of these programs are skipped without it.
PACKAGES := kubernetes-server kubernetes-helm mosquitto
PROGRAMS := $(VENV)/programs

# Containers often set it. Each of the many servers that tests start would compile all of Racos anew.
unexport PYTHONDONTWRITEBYTECODE
# Likewise, and it would hide from tests what a command has forgotten to flush.
unexport PYTHONUNBUFFERED

.PHONY: help up down test programs soak coverage lint format bench micro clean

help:
	@echo "make up      start $(or $(NODES),3) nodes on this machine and show them at work, or what is in $(DATA)"
	@echo "make down    stop them; the data stays in $(DATA)"
	@echo "make test    run all tests"
	@echo "make programs  install Kubernetes and others, which some tests need, with micromamba"
	@echo "make soak    $(or $(NODES),3) nodes under load for $(MINUTES) minutes, killed in turn, everything checked"
	@echo "make coverage  which lines and branches of racos/core the tests of the core take"
	@echo "make lint    check format, style, types and imports"
	@echo "make format  format the code"
	@echo "make bench   compare with stock etcd"
	@echo "make micro   micro benchmarks, and the cost of a put by stage"
	@echo "make clean   remove $(VENV) and caches"

up: $(VENV)/.racos-etcd
	$(BIN)/racos cluster up --data-dir $(DATA)$(NODES:%= --nodes %)$(PORT:%= --client-port %) --detach --demo

down: $(VENV)/.racos-etcd
	$(BIN)/racos cluster down --data-dir $(DATA)

test: export PATH := $(PATH):$(abspath $(PROGRAMS))/bin:$(abspath $(PROGRAMS))/sbin
test: $(VENV)/.racos-dev
ifdef TESTS
	$(BIN)/python -m pytest $(TESTS)
else
	$(BIN)/python -m tests.suite
endif

programs: | $(BIN)/pip
	micromamba create --yes --quiet --prefix $(abspath $(PROGRAMS)) --channel conda-forge $(PACKAGES)

soak: $(VENV)/.racos-dev
	$(BIN)/python -m tests.robustness.soak --nodes $(or $(NODES),3) --minutes $(MINUTES) --rate $(RATE) \
		--seed $(SEED) $(if $(filter-out 0,$(AUTH)),--auth) --ledger tests/robustness/ledger.tsv

coverage: $(VENV)/.racos-dev
	$(BIN)/python -m coverage run -m pytest tests/core tests/scenarios tests/transitions
	$(BIN)/python -m coverage report --show-missing

lint: $(VENV)/.racos-dev
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy
	$(BIN)/lint-imports --no-logo

format: $(VENV)/.racos-dev
	$(BIN)/ruff check --fix .
	$(BIN)/ruff format .

bench: $(VENV)/.racos-bench
	$(BIN)/racos bench put --size 256 --clients 100 --nodes $(or $(NODES),3)
	$(BIN)/racos bench put --size 65536 --clients 32 --nodes $(or $(NODES),3)

# Without the option of setup.cfg that leaves benchmarks out of the tests.
micro: $(VENV)/.racos-dev
	$(BIN)/python -m pytest -o addopts="" --benchmark-only --benchmark-columns=median,iqr,ops \
		tests/micro
	$(BIN)/python -m tests.micro

clean:
	rm -rf $(VENV) .pytest_cache .mypy_cache .ruff_cache .hypothesis .import_linter_cache *.egg-info

# One stamp per set of extras. The warning is about folders named like a package: ours are those.
$(VENV)/.racos-%: setup.cfg pyproject.toml .python-version | $(BIN)/pip
	@$(call is,$(BIN)/python,$(FITS)) || \
		{ echo "$(VENV) does not have Python $(VERSION): make clean, and try again" >&2; exit 1; }
	@printf '%s' "installing racos[$*] into $(VENV):"
	@{ PYTHONWARNINGS='ignore:Editable installation' \
		$(BIN)/pip install --disable-pip-version-check --progress-bar off --editable '.[$*]' \
		&& touch $@; } | while read -r what name _; do case "$$what $$name" in \
		Collecting*) printf ' %s' "$${name%%[<>=!~;[]*}";; \
		"Installing collected") printf '%s' ', and now all of them';; esac; done; echo
	@test -e $@

$(BIN)/pip:
	@test -n "$(PYTHON)" && $(call is,$(PYTHON),$(FITS)) || \
		{ echo "Racos needs Python $(VERSION): make PYTHON=/path/to/python$(VERSION)" >&2; \
		echo "(later ones have no build of rocksdict yet; to get it: uv python install $(VERSION))" >&2; \
		exit 1; }
	@$(PYTHON) -m venv $(VENV) || \
		{ rm -rf $(VENV); echo "no venv module (Debian, Ubuntu: apt install python3-venv)" >&2; exit 1; }
