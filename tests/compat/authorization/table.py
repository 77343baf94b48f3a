"""The broker's table of checks, and users that have some cells of a row."""

import itertools
import re
from typing import NamedTuple

from harness.paths import ROOT

OPERATIONS = dict(zip(
    "All Read Write Create Delete Alter Describe ClusterAction DescribeConfigs AlterConfigs IdempotentWrite CreateTokens "
    "DescribeTokens TwoPhaseCommit".split(), itertools.count(2),
))  # fmt: skip
TYPES = dict(zip("Topic Group Cluster TransactionalId DelegationToken User".split(), itertools.count(2)))
ANY, MATCH, LITERAL, PREFIXED = 1, 2, 3, 4
DENY, ALLOW = 2, 3

_rows = (ROOT / "src/server/src/api/authorization/table.rs").read_text().split("\ntable! {")[1]
#: the cells of each API, such as "Read Topic"
ROWS = {api: tuple(re.findall(r"\w+ \w+", cells)) for api, cells in re.findall(r"(\w+) +\[(.*?)\]", _rows, re.S)}


def acl(user, cell, name=None, pattern=LITERAL, permission=ALLOW, host="*"):
    """Without a name it covers the topics, groups and transactional ids that begin with `a-`, and not those with `b-`."""
    operation, kind = cell.split()
    if name is None:
        literals = {"Cluster": "kafka-cluster", "DelegationToken": "*", "User": "User:owner"}
        name, pattern = (literals[kind], LITERAL) if kind in literals else ("a-", PREFIXED)
    return dict(
        ResourceType=TYPES[kind], ResourceName=name, ResourcePatternType=pattern, Principal=f"User:{user}", Host=host,
        Operation=OPERATIONS[operation], PermissionType=permission,
    )  # fmt: skip


def acl_filter(**fields):
    codes = dict(ResourceTypeFilter=ANY, PatternTypeFilter=ANY, Operation=ANY, PermissionType=ANY)
    return {**codes, "ResourceNameFilter": None, "PrincipalFilter": None, "HostFilter": None, **fields}


class User(NamedTuple):
    """Is allowed only these cells or, if `inverted`, everything but these."""

    cells: tuple
    inverted: bool = False

    @property
    def name(self):
        return "_".join(["allBut" if self.inverted else "only", *(cell.replace(" ", "") for cell in self.cells)])

    def acls(self):
        everything = [acl(self.name, f"All {kind}") for kind in TYPES if self.inverted]
        return everything + [acl(self.name, cell, permission=DENY if self.inverted else ALLOW) for cell in self.cells]


def users_of(api):
    row = ROWS[api]
    subsets = [User(cells) for count in range(len(row) + 1) for cells in itertools.combinations(row, count)]
    return subsets + [User(cells, True) for cells in dict.fromkeys([(), row, *((cell,) for cell in row)])]


USERS = sorted({user for api in ROWS for user in users_of(api)})
