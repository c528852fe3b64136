# mypy: disable-error-code="type-arg"
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Batch(_message.Message):
    __slots__ = ("commands", "tag")
    COMMANDS_FIELD_NUMBER: _ClassVar[int]
    TAG_FIELD_NUMBER: _ClassVar[int]
    commands: _containers.RepeatedCompositeFieldContainer[Command]
    tag: bytes
    def __init__(self, commands: _Optional[_Iterable[_Union[Command, _Mapping]]] = ..., tag: _Optional[bytes] = ...) -> None: ...

class Command(_message.Message):
    __slots__ = ("put", "delete_range", "txn", "compact", "lease_grant", "lease_revoke", "lease_renew", "lease_expire", "lane_off", "lane_on", "lane_off_vetoless", "alarm_switch", "load", "by_user", "auth_switch", "token_key", "user_add", "user_delete", "user_password", "user_grant", "user_revoke", "role_add", "role_delete", "role_grant", "role_revoke", "members_found", "member_add", "member_remove", "member_update", "member_join", "member_promote", "member_leave", "regroup", "recode", "members_settled")
    PUT_FIELD_NUMBER: _ClassVar[int]
    DELETE_RANGE_FIELD_NUMBER: _ClassVar[int]
    TXN_FIELD_NUMBER: _ClassVar[int]
    COMPACT_FIELD_NUMBER: _ClassVar[int]
    LEASE_GRANT_FIELD_NUMBER: _ClassVar[int]
    LEASE_REVOKE_FIELD_NUMBER: _ClassVar[int]
    LEASE_RENEW_FIELD_NUMBER: _ClassVar[int]
    LEASE_EXPIRE_FIELD_NUMBER: _ClassVar[int]
    LANE_OFF_FIELD_NUMBER: _ClassVar[int]
    LANE_ON_FIELD_NUMBER: _ClassVar[int]
    LANE_OFF_VETOLESS_FIELD_NUMBER: _ClassVar[int]
    ALARM_SWITCH_FIELD_NUMBER: _ClassVar[int]
    LOAD_FIELD_NUMBER: _ClassVar[int]
    BY_USER_FIELD_NUMBER: _ClassVar[int]
    AUTH_SWITCH_FIELD_NUMBER: _ClassVar[int]
    TOKEN_KEY_FIELD_NUMBER: _ClassVar[int]
    USER_ADD_FIELD_NUMBER: _ClassVar[int]
    USER_DELETE_FIELD_NUMBER: _ClassVar[int]
    USER_PASSWORD_FIELD_NUMBER: _ClassVar[int]
    USER_GRANT_FIELD_NUMBER: _ClassVar[int]
    USER_REVOKE_FIELD_NUMBER: _ClassVar[int]
    ROLE_ADD_FIELD_NUMBER: _ClassVar[int]
    ROLE_DELETE_FIELD_NUMBER: _ClassVar[int]
    ROLE_GRANT_FIELD_NUMBER: _ClassVar[int]
    ROLE_REVOKE_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FOUND_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ADD_FIELD_NUMBER: _ClassVar[int]
    MEMBER_REMOVE_FIELD_NUMBER: _ClassVar[int]
    MEMBER_UPDATE_FIELD_NUMBER: _ClassVar[int]
    MEMBER_JOIN_FIELD_NUMBER: _ClassVar[int]
    MEMBER_PROMOTE_FIELD_NUMBER: _ClassVar[int]
    MEMBER_LEAVE_FIELD_NUMBER: _ClassVar[int]
    REGROUP_FIELD_NUMBER: _ClassVar[int]
    RECODE_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_SETTLED_FIELD_NUMBER: _ClassVar[int]
    put: Put
    delete_range: DeleteRange
    txn: Txn
    compact: Compact
    lease_grant: LeaseGrant
    lease_revoke: LeaseRevoke
    lease_renew: LeaseRenew
    lease_expire: LeaseExpire
    lane_off: LaneChange
    lane_on: LaneChange
    lane_off_vetoless: LaneChange
    alarm_switch: AlarmSwitch
    load: Load
    by_user: ByUser
    auth_switch: AuthSwitch
    token_key: TokenKey
    user_add: UserAdd
    user_delete: UserDelete
    user_password: UserPassword
    user_grant: UserGrant
    user_revoke: UserRevoke
    role_add: RoleAdd
    role_delete: RoleDelete
    role_grant: RoleGrant
    role_revoke: RoleRevoke
    members_found: MembersFound
    member_add: MemberAdd
    member_remove: MemberRemove
    member_update: MemberUpdate
    member_join: MemberJoin
    member_promote: MemberPromote
    member_leave: MemberLeave
    regroup: Regroup
    recode: Recode
    members_settled: MembersSettled
    def __init__(self, put: _Optional[_Union[Put, _Mapping]] = ..., delete_range: _Optional[_Union[DeleteRange, _Mapping]] = ..., txn: _Optional[_Union[Txn, _Mapping]] = ..., compact: _Optional[_Union[Compact, _Mapping]] = ..., lease_grant: _Optional[_Union[LeaseGrant, _Mapping]] = ..., lease_revoke: _Optional[_Union[LeaseRevoke, _Mapping]] = ..., lease_renew: _Optional[_Union[LeaseRenew, _Mapping]] = ..., lease_expire: _Optional[_Union[LeaseExpire, _Mapping]] = ..., lane_off: _Optional[_Union[LaneChange, _Mapping]] = ..., lane_on: _Optional[_Union[LaneChange, _Mapping]] = ..., lane_off_vetoless: _Optional[_Union[LaneChange, _Mapping]] = ..., alarm_switch: _Optional[_Union[AlarmSwitch, _Mapping]] = ..., load: _Optional[_Union[Load, _Mapping]] = ..., by_user: _Optional[_Union[ByUser, _Mapping]] = ..., auth_switch: _Optional[_Union[AuthSwitch, _Mapping]] = ..., token_key: _Optional[_Union[TokenKey, _Mapping]] = ..., user_add: _Optional[_Union[UserAdd, _Mapping]] = ..., user_delete: _Optional[_Union[UserDelete, _Mapping]] = ..., user_password: _Optional[_Union[UserPassword, _Mapping]] = ..., user_grant: _Optional[_Union[UserGrant, _Mapping]] = ..., user_revoke: _Optional[_Union[UserRevoke, _Mapping]] = ..., role_add: _Optional[_Union[RoleAdd, _Mapping]] = ..., role_delete: _Optional[_Union[RoleDelete, _Mapping]] = ..., role_grant: _Optional[_Union[RoleGrant, _Mapping]] = ..., role_revoke: _Optional[_Union[RoleRevoke, _Mapping]] = ..., members_found: _Optional[_Union[MembersFound, _Mapping]] = ..., member_add: _Optional[_Union[MemberAdd, _Mapping]] = ..., member_remove: _Optional[_Union[MemberRemove, _Mapping]] = ..., member_update: _Optional[_Union[MemberUpdate, _Mapping]] = ..., member_join: _Optional[_Union[MemberJoin, _Mapping]] = ..., member_promote: _Optional[_Union[MemberPromote, _Mapping]] = ..., member_leave: _Optional[_Union[MemberLeave, _Mapping]] = ..., regroup: _Optional[_Union[Regroup, _Mapping]] = ..., recode: _Optional[_Union[Recode, _Mapping]] = ..., members_settled: _Optional[_Union[MembersSettled, _Mapping]] = ...) -> None: ...

class ByUser(_message.Message):
    __slots__ = ("command", "user", "revision")
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    command: Command
    user: str
    revision: int
    def __init__(self, command: _Optional[_Union[Command, _Mapping]] = ..., user: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class LaneChange(_message.Message):
    __slots__ = ("lane", "epoch")
    LANE_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    lane: int
    epoch: int
    def __init__(self, lane: _Optional[int] = ..., epoch: _Optional[int] = ...) -> None: ...

class CodedValue(_message.Message):
    __slots__ = ("length", "digest", "fragment_digests")
    LENGTH_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    FRAGMENT_DIGESTS_FIELD_NUMBER: _ClassVar[int]
    length: int
    digest: bytes
    fragment_digests: bytes
    def __init__(self, length: _Optional[int] = ..., digest: _Optional[bytes] = ..., fragment_digests: _Optional[bytes] = ...) -> None: ...

class Put(_message.Message):
    __slots__ = ("key", "value", "coded", "lease", "ignore_value", "ignore_lease", "prev_kv")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    CODED_FIELD_NUMBER: _ClassVar[int]
    LEASE_FIELD_NUMBER: _ClassVar[int]
    IGNORE_VALUE_FIELD_NUMBER: _ClassVar[int]
    IGNORE_LEASE_FIELD_NUMBER: _ClassVar[int]
    PREV_KV_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    value: bytes
    coded: CodedValue
    lease: int
    ignore_value: bool
    ignore_lease: bool
    prev_kv: bool
    def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., coded: _Optional[_Union[CodedValue, _Mapping]] = ..., lease: _Optional[int] = ..., ignore_value: _Optional[bool] = ..., ignore_lease: _Optional[bool] = ..., prev_kv: _Optional[bool] = ...) -> None: ...

class DeleteRange(_message.Message):
    __slots__ = ("key", "range_end", "prev_kv")
    KEY_FIELD_NUMBER: _ClassVar[int]
    RANGE_END_FIELD_NUMBER: _ClassVar[int]
    PREV_KV_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    range_end: bytes
    prev_kv: bool
    def __init__(self, key: _Optional[bytes] = ..., range_end: _Optional[bytes] = ..., prev_kv: _Optional[bool] = ...) -> None: ...

class Range(_message.Message):
    __slots__ = ("key", "range_end", "limit", "revision", "sort_order", "sort_target", "serializable", "keys_only", "count_only", "min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision")
    KEY_FIELD_NUMBER: _ClassVar[int]
    RANGE_END_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SORT_ORDER_FIELD_NUMBER: _ClassVar[int]
    SORT_TARGET_FIELD_NUMBER: _ClassVar[int]
    SERIALIZABLE_FIELD_NUMBER: _ClassVar[int]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    COUNT_ONLY_FIELD_NUMBER: _ClassVar[int]
    MIN_MOD_REVISION_FIELD_NUMBER: _ClassVar[int]
    MAX_MOD_REVISION_FIELD_NUMBER: _ClassVar[int]
    MIN_CREATE_REVISION_FIELD_NUMBER: _ClassVar[int]
    MAX_CREATE_REVISION_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    range_end: bytes
    limit: int
    revision: int
    sort_order: int
    sort_target: int
    serializable: bool
    keys_only: bool
    count_only: bool
    min_mod_revision: int
    max_mod_revision: int
    min_create_revision: int
    max_create_revision: int
    def __init__(self, key: _Optional[bytes] = ..., range_end: _Optional[bytes] = ..., limit: _Optional[int] = ..., revision: _Optional[int] = ..., sort_order: _Optional[int] = ..., sort_target: _Optional[int] = ..., serializable: _Optional[bool] = ..., keys_only: _Optional[bool] = ..., count_only: _Optional[bool] = ..., min_mod_revision: _Optional[int] = ..., max_mod_revision: _Optional[int] = ..., min_create_revision: _Optional[int] = ..., max_create_revision: _Optional[int] = ...) -> None: ...

class Compare(_message.Message):
    __slots__ = ("result", "target", "key", "range_end", "number", "literal")
    RESULT_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    RANGE_END_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    LITERAL_FIELD_NUMBER: _ClassVar[int]
    result: int
    target: int
    key: bytes
    range_end: bytes
    number: int
    literal: bytes
    def __init__(self, result: _Optional[int] = ..., target: _Optional[int] = ..., key: _Optional[bytes] = ..., range_end: _Optional[bytes] = ..., number: _Optional[int] = ..., literal: _Optional[bytes] = ...) -> None: ...

class Txn(_message.Message):
    __slots__ = ("compare", "success", "failure")
    COMPARE_FIELD_NUMBER: _ClassVar[int]
    SUCCESS_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    compare: _containers.RepeatedCompositeFieldContainer[Compare]
    success: _containers.RepeatedCompositeFieldContainer[Operation]
    failure: _containers.RepeatedCompositeFieldContainer[Operation]
    def __init__(self, compare: _Optional[_Iterable[_Union[Compare, _Mapping]]] = ..., success: _Optional[_Iterable[_Union[Operation, _Mapping]]] = ..., failure: _Optional[_Iterable[_Union[Operation, _Mapping]]] = ...) -> None: ...

class Operation(_message.Message):
    __slots__ = ("range", "put", "delete_range", "txn")
    RANGE_FIELD_NUMBER: _ClassVar[int]
    PUT_FIELD_NUMBER: _ClassVar[int]
    DELETE_RANGE_FIELD_NUMBER: _ClassVar[int]
    TXN_FIELD_NUMBER: _ClassVar[int]
    range: Range
    put: Put
    delete_range: DeleteRange
    txn: bytes
    def __init__(self, range: _Optional[_Union[Range, _Mapping]] = ..., put: _Optional[_Union[Put, _Mapping]] = ..., delete_range: _Optional[_Union[DeleteRange, _Mapping]] = ..., txn: _Optional[bytes] = ...) -> None: ...

class Compact(_message.Message):
    __slots__ = ("revision", "physical")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    PHYSICAL_FIELD_NUMBER: _ClassVar[int]
    revision: int
    physical: bool
    def __init__(self, revision: _Optional[int] = ..., physical: _Optional[bool] = ...) -> None: ...

class LeaseGrant(_message.Message):
    __slots__ = ("id", "ttl")
    ID_FIELD_NUMBER: _ClassVar[int]
    TTL_FIELD_NUMBER: _ClassVar[int]
    id: int
    ttl: int
    def __init__(self, id: _Optional[int] = ..., ttl: _Optional[int] = ...) -> None: ...

class LeaseRevoke(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: int
    def __init__(self, id: _Optional[int] = ...) -> None: ...

class LeaseRenew(_message.Message):
    __slots__ = ("ids",)
    IDS_FIELD_NUMBER: _ClassVar[int]
    ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, ids: _Optional[_Iterable[int]] = ...) -> None: ...

class LeaseExpire(_message.Message):
    __slots__ = ("id", "renewal")
    ID_FIELD_NUMBER: _ClassVar[int]
    RENEWAL_FIELD_NUMBER: _ClassVar[int]
    id: int
    renewal: int
    def __init__(self, id: _Optional[int] = ..., renewal: _Optional[int] = ...) -> None: ...

class Alarm(_message.Message):
    __slots__ = ("member", "kind")
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    member: int
    kind: int
    def __init__(self, member: _Optional[int] = ..., kind: _Optional[int] = ...) -> None: ...

class AlarmSwitch(_message.Message):
    __slots__ = ("alarm", "on")
    ALARM_FIELD_NUMBER: _ClassVar[int]
    ON_FIELD_NUMBER: _ClassVar[int]
    alarm: Alarm
    on: bool
    def __init__(self, alarm: _Optional[_Union[Alarm, _Mapping]] = ..., on: _Optional[bool] = ...) -> None: ...

class Load(_message.Message):
    __slots__ = ("versions", "leases", "alarms", "compact_revision", "revision", "accounts")
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    LEASES_FIELD_NUMBER: _ClassVar[int]
    ALARMS_FIELD_NUMBER: _ClassVar[int]
    COMPACT_REVISION_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    versions: _containers.RepeatedCompositeFieldContainer[Version]
    leases: _containers.RepeatedCompositeFieldContainer[LeaseGrant]
    alarms: _containers.RepeatedCompositeFieldContainer[Alarm]
    compact_revision: int
    revision: int
    accounts: Accounts
    def __init__(self, versions: _Optional[_Iterable[_Union[Version, _Mapping]]] = ..., leases: _Optional[_Iterable[_Union[LeaseGrant, _Mapping]]] = ..., alarms: _Optional[_Iterable[_Union[Alarm, _Mapping]]] = ..., compact_revision: _Optional[int] = ..., revision: _Optional[int] = ..., accounts: _Optional[_Union[Accounts, _Mapping]] = ...) -> None: ...

class Version(_message.Message):
    __slots__ = ("put", "create_revision", "mod_revision", "version")
    PUT_FIELD_NUMBER: _ClassVar[int]
    CREATE_REVISION_FIELD_NUMBER: _ClassVar[int]
    MOD_REVISION_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    put: Put
    create_revision: int
    mod_revision: int
    version: int
    def __init__(self, put: _Optional[_Union[Put, _Mapping]] = ..., create_revision: _Optional[int] = ..., mod_revision: _Optional[int] = ..., version: _Optional[int] = ...) -> None: ...

class AuthSwitch(_message.Message):
    __slots__ = ("on",)
    ON_FIELD_NUMBER: _ClassVar[int]
    on: bool
    def __init__(self, on: _Optional[bool] = ...) -> None: ...

class TokenKey(_message.Message):
    __slots__ = ("key",)
    KEY_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    def __init__(self, key: _Optional[bytes] = ...) -> None: ...

class UserAdd(_message.Message):
    __slots__ = ("user", "password", "no_password")
    USER_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    NO_PASSWORD_FIELD_NUMBER: _ClassVar[int]
    user: str
    password: bytes
    no_password: bool
    def __init__(self, user: _Optional[str] = ..., password: _Optional[bytes] = ..., no_password: _Optional[bool] = ...) -> None: ...

class UserDelete(_message.Message):
    __slots__ = ("user",)
    USER_FIELD_NUMBER: _ClassVar[int]
    user: str
    def __init__(self, user: _Optional[str] = ...) -> None: ...

class UserPassword(_message.Message):
    __slots__ = ("user", "password")
    USER_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    user: str
    password: bytes
    def __init__(self, user: _Optional[str] = ..., password: _Optional[bytes] = ...) -> None: ...

class UserGrant(_message.Message):
    __slots__ = ("user", "role")
    USER_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    user: str
    role: str
    def __init__(self, user: _Optional[str] = ..., role: _Optional[str] = ...) -> None: ...

class UserRevoke(_message.Message):
    __slots__ = ("user", "role")
    USER_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    user: str
    role: str
    def __init__(self, user: _Optional[str] = ..., role: _Optional[str] = ...) -> None: ...

class RoleAdd(_message.Message):
    __slots__ = ("role",)
    ROLE_FIELD_NUMBER: _ClassVar[int]
    role: str
    def __init__(self, role: _Optional[str] = ...) -> None: ...

class RoleDelete(_message.Message):
    __slots__ = ("role",)
    ROLE_FIELD_NUMBER: _ClassVar[int]
    role: str
    def __init__(self, role: _Optional[str] = ...) -> None: ...

class RoleGrant(_message.Message):
    __slots__ = ("role", "kind", "key", "range_end")
    ROLE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    RANGE_END_FIELD_NUMBER: _ClassVar[int]
    role: str
    kind: int
    key: bytes
    range_end: bytes
    def __init__(self, role: _Optional[str] = ..., kind: _Optional[int] = ..., key: _Optional[bytes] = ..., range_end: _Optional[bytes] = ...) -> None: ...

class RoleRevoke(_message.Message):
    __slots__ = ("role", "key", "range_end")
    ROLE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    RANGE_END_FIELD_NUMBER: _ClassVar[int]
    role: str
    key: bytes
    range_end: bytes
    def __init__(self, role: _Optional[str] = ..., key: _Optional[bytes] = ..., range_end: _Optional[bytes] = ...) -> None: ...

class MembersFound(_message.Message):
    __slots__ = ("members",)
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    members: _containers.RepeatedCompositeFieldContainer[MemberUpdate]
    def __init__(self, members: _Optional[_Iterable[_Union[MemberUpdate, _Mapping]]] = ...) -> None: ...

class MemberAdd(_message.Message):
    __slots__ = ("id", "peer_urls")
    ID_FIELD_NUMBER: _ClassVar[int]
    PEER_URLS_FIELD_NUMBER: _ClassVar[int]
    id: int
    peer_urls: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, id: _Optional[int] = ..., peer_urls: _Optional[_Iterable[str]] = ...) -> None: ...

class MemberRemove(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: int
    def __init__(self, id: _Optional[int] = ...) -> None: ...

class MemberJoin(_message.Message):
    __slots__ = ("id", "peer_urls", "wants_vote")
    ID_FIELD_NUMBER: _ClassVar[int]
    PEER_URLS_FIELD_NUMBER: _ClassVar[int]
    WANTS_VOTE_FIELD_NUMBER: _ClassVar[int]
    id: int
    peer_urls: _containers.RepeatedScalarFieldContainer[str]
    wants_vote: bool
    def __init__(self, id: _Optional[int] = ..., peer_urls: _Optional[_Iterable[str]] = ..., wants_vote: _Optional[bool] = ...) -> None: ...

class MemberPromote(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: int
    def __init__(self, id: _Optional[int] = ...) -> None: ...

class MemberLeave(_message.Message):
    __slots__ = ("id", "hands_over")
    ID_FIELD_NUMBER: _ClassVar[int]
    HANDS_OVER_FIELD_NUMBER: _ClassVar[int]
    id: int
    hands_over: bool
    def __init__(self, id: _Optional[int] = ..., hands_over: _Optional[bool] = ...) -> None: ...

class MembersSettled(_message.Message):
    __slots__ = ("since",)
    SINCE_FIELD_NUMBER: _ClassVar[int]
    since: int
    def __init__(self, since: _Optional[int] = ...) -> None: ...

class Regroup(_message.Message):
    __slots__ = ("generation", "ready", "informed", "pairs")
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    INFORMED_FIELD_NUMBER: _ClassVar[int]
    PAIRS_FIELD_NUMBER: _ClassVar[int]
    generation: int
    ready: _containers.RepeatedCompositeFieldContainer[Ready]
    informed: _containers.RepeatedScalarFieldContainer[int]
    pairs: bool
    def __init__(self, generation: _Optional[int] = ..., ready: _Optional[_Iterable[_Union[Ready, _Mapping]]] = ..., informed: _Optional[_Iterable[int]] = ..., pairs: _Optional[bool] = ...) -> None: ...

class Ready(_message.Message):
    __slots__ = ("id", "directory")
    ID_FIELD_NUMBER: _ClassVar[int]
    DIRECTORY_FIELD_NUMBER: _ClassVar[int]
    id: int
    directory: int
    def __init__(self, id: _Optional[int] = ..., directory: _Optional[int] = ...) -> None: ...

class Recode(_message.Message):
    __slots__ = ("round", "lane", "values")
    ROUND_FIELD_NUMBER: _ClassVar[int]
    LANE_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    round: int
    lane: int
    values: _containers.RepeatedCompositeFieldContainer[Recoded]
    def __init__(self, round: _Optional[int] = ..., lane: _Optional[int] = ..., values: _Optional[_Iterable[_Union[Recoded, _Mapping]]] = ...) -> None: ...

class Recoded(_message.Message):
    __slots__ = ("index", "put")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    PUT_FIELD_NUMBER: _ClassVar[int]
    index: int
    put: Put
    def __init__(self, index: _Optional[int] = ..., put: _Optional[_Union[Put, _Mapping]] = ...) -> None: ...

class MemberUpdate(_message.Message):
    __slots__ = ("id", "name", "peer_urls")
    ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PEER_URLS_FIELD_NUMBER: _ClassVar[int]
    id: int
    name: str
    peer_urls: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, id: _Optional[int] = ..., name: _Optional[str] = ..., peer_urls: _Optional[_Iterable[str]] = ...) -> None: ...

class Accounts(_message.Message):
    __slots__ = ("enabled", "revision", "users", "roles")
    ENABLED_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    USERS_FIELD_NUMBER: _ClassVar[int]
    ROLES_FIELD_NUMBER: _ClassVar[int]
    enabled: bool
    revision: int
    users: _containers.RepeatedCompositeFieldContainer[User]
    roles: _containers.RepeatedCompositeFieldContainer[Role]
    def __init__(self, enabled: _Optional[bool] = ..., revision: _Optional[int] = ..., users: _Optional[_Iterable[_Union[User, _Mapping]]] = ..., roles: _Optional[_Iterable[_Union[Role, _Mapping]]] = ...) -> None: ...

class User(_message.Message):
    __slots__ = ("user", "roles")
    USER_FIELD_NUMBER: _ClassVar[int]
    ROLES_FIELD_NUMBER: _ClassVar[int]
    user: UserAdd
    roles: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, user: _Optional[_Union[UserAdd, _Mapping]] = ..., roles: _Optional[_Iterable[str]] = ...) -> None: ...

class Role(_message.Message):
    __slots__ = ("role", "permissions")
    ROLE_FIELD_NUMBER: _ClassVar[int]
    PERMISSIONS_FIELD_NUMBER: _ClassVar[int]
    role: str
    permissions: _containers.RepeatedCompositeFieldContainer[RoleGrant]
    def __init__(self, role: _Optional[str] = ..., permissions: _Optional[_Iterable[_Union[RoleGrant, _Mapping]]] = ...) -> None: ...
