"""Asks all cases, and makes the answers of two brokers comparable."""

import gzip
import itertools
import json
import uuid
from pathlib import Path

from compat.differential.normal import OWN

from .cases import cases
from .cluster import KEYS
from .table import ANY, DENY, LITERAL, MATCH, PREFIXED, acl, acl_filter, users_of

RECORDED = Path(__file__).with_name("recorded.json.gz")
#: fields that differ from node to node
IGNORED = OWN | {
    "ProducerId", "ApiKeys", "SupportedFeatures", "FinalizedFeatures", "SubscriptionId", "TokenId", "Hmac", "IssueTimestamp",
    "ExpiryTimestamp", "MaxTimestamp", "IssueTimestampMs", "ExpiryTimestampMs", "MaxTimestampMs", "AcknowledgeErrorMessage",
}  # fmt: skip
#: Messages are compared for these errors. For CLUSTER_AUTHORIZATION_FAILED Apache Kafka prints the whole request.
WORDED = {29, 30, 53}


def load():
    return json.loads(gzip.decompress(RECORDED.read_bytes()))


def save(recording):
    RECORDED.write_bytes(gzip.compress(json.dumps(recording).encode(), mtime=0))


def comparable(value, names):
    if isinstance(value, dict):
        ignored = IGNORED if value.get("ErrorCode") in WORDED else IGNORED | {"ErrorMessage"}
        fields = {field: comparable(item, names) for field, item in value.items() if field not in ignored}
        return fields | ({"Unauthorized": "Unauthorized to CREATE" in value["StatusDetail"]} if "StatusDetail" in value else {})
    if isinstance(value, list):
        return sorted((comparable(item, names) for item in value), key=repr)
    if isinstance(value, uuid.UUID):
        return names.get(value, "an id") if value.int else None
    return value.hex() if isinstance(value, bytes) else value


def versions_served(cluster):
    return {str(api["ApiKey"]): [api["MinVersion"], api["MaxVersion"]] for api in cluster.admin("ApiVersions", 0)["ApiKeys"]}


def ask_cells(cluster, versions):
    """Answers by API, by case and version, and by user."""
    answers = {}
    for case in cases(cluster):
        # Without a plugin for telemetry Apache Kafka serves its two APIs, and does not list them.
        first, last = versions.get(str(KEYS[case.api]), (0, 0))
        for version, user in itertools.product(range(first, last + 1), users_of(case.api)):
            if version in case.versions:
                answer = cluster.ask(user.name, case.api, version, **case.body_for(user.name, version))
                by_user = answers.setdefault(case.api, {}).setdefault(f"v{version} {case.label}", {})
                by_user[user.name] = comparable(answer, {id: name for name, id in cluster.ids.items()})
    return answers


def ask_acl_apis(cluster):
    """Validation, filters and bounds of CreateAcls, DescribeAcls and DeleteAcls, with their messages."""
    answers = {}

    def ask(label, api, **body):
        answers[f"{api} {label}"] = answer = cluster.ask(None, api, 3, **body)
        return answer

    def unordered(items):
        items[:] = sorted(items, key=repr)

    right = acl("v", "Read Topic", "x")
    codes = itertools.product(["ResourceType", "ResourcePatternType", "Operation", "PermissionType"], [0, 1, 2, 4, 99])
    for field, value in [*codes, ("ResourceName", ""), ("Principal", "v"), ("Principal", ":"), ("Host", "")]:
        ask(f"{field}={value}", "CreateAcls", Creations=[right, right, {**right, field: value}])
    patterns = itertools.product(["x", "xy", "*"], [LITERAL, PREFIXED])
    cluster.admin("CreateAcls", 3, Creations=[acl("v", "Write Topic", *pattern, DENY, "10.0.0.1") for pattern in patterns])
    cluster.settle()
    filters = [{field: code} for field in ("ResourceTypeFilter", "Operation", "PermissionType") for code in (0, 3, 99)]
    filters += [dict(HostFilter="*")]
    for name, pattern in itertools.product(["xyz", "x", "*", "", None], [99, PREFIXED, LITERAL, ANY, MATCH]):
        filters.append(dict(ResourceNameFilter=name, PatternTypeFilter=pattern))
    for fields in filters:
        if answer := ask(fields, "DescribeAcls", **acl_filter(PrincipalFilter="User:v", **fields)):
            for resource in answer["Resources"]:
                unordered(resource["Acls"])
            unordered(answer["Resources"])
    for fields in filters:
        if answer := ask(fields, "DeleteAcls", Filters=[acl_filter(PrincipalFilter="User:v", **fields)] * 2):
            for result in answer["FilterResults"]:
                unordered(result["MatchingAcls"])
    many = [acl("many", "Read Topic", f"many-{number}") for number in range(10_001)]
    del ask("too many", "CreateAcls", Creations=many)["Results"][1:]
    for part in many[:-1], many[-1:]:
        cluster.admin("CreateAcls", 3, Creations=part)
    ask("too many", "DeleteAcls", Filters=[acl_filter(PrincipalFilter="User:many")])
    return answers
