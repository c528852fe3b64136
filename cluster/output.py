"""How commands print what they found."""

from enum import Enum


class Output(Enum):
    TABLE = "table"
    JSON = "json"
