"""Each parameter and member of Confluent's API has its effect or is refused, also for schemas that another registry has stored."""

import json
import uuid

import pytest

from harness.registry import REGISTRY, TOPIC, Registry, record, send
from harness.tools import ours

pytestmark = pytest.mark.corelog
RULE = {"name": "mask", "kind": "TRANSFORM", "mode": "WRITE", "type": "CEL_FIELD"}


@pytest.fixture(scope="module")
def broker(_module_brokers):
    return _module_brokers(corelog_registry_hosts="ui.example", **REGISTRY).start()


@pytest.fixture(scope="module")
def registry(broker):
    return Registry(broker)


def inherit(broker, subject, schema_id, **value):
    """Writes a first version as another registry would."""
    Registry(broker).register("first", '"int"')
    name = {"subject": subject, "version": 1}
    entry = json.dumps({"keytype": "SCHEMA", **name, "magic": 1}).encode(), json.dumps({**name, "id": schema_id, **value}).encode()
    assert send(broker, TOPIC, [entry])["ErrorCode"] == 0


def schemas(registry, *words):
    return ours("schemas", *words, "--url", registry.url, script=False)


def test_an_id_names_the_context_of_its_references(registry):
    registry.register(":.eu:amount", record(name="Amount"))
    body = {"schema": record({"name": "a", "type": "Amount"}), "references": [{"name": "Amount", "subject": "amount", "version": "1"}]}
    number, _ = registry.register(":.eu:bills", **body), registry.register(":.eu:orders", **body)
    assert {registry(f"GET /schemas/ids/{number}?subject={it}")["subject"] for it in ("orders", ":.eu:orders")} == {":.eu:orders"}
    assert registry("GET /subjects/:.eu:orders/versions/1?referenceFormat=qualified")["references"][0]["subject"] == ":.eu:amount"
    assert registry("GET /contexts?contextPrefix=.eu") == [".eu"] and ":.eu:orders" not in registry("GET /subjects?subjectPrefix=")
    assert registry("DELETE /subjects/:.eu:orders") == registry("DELETE /subjects/:.eu:bills") == [1]
    assert registry("GET /subjects/:.eu:orders/versions?deletedAsNegative=true") == [-1]
    assert [registry(f"GET /subjects/:.eu:amount/versions/1/referencedby?deleted={it}") for it in ("false", "true")] == [[], [number]]


def test_tags_are_never_dropped(registry):
    path, tags = "POST /subjects/tagged/versions", [{"schemaEntity": {"entityPath": "R.a", "entityType": "sr_field"}, "tags": ["PII"]}]
    number = registry.register("tagged", record({"name": "a", "type": "int", "confluent:tags": ["PII"]}), schemaTagsToAdd=[], propagateSchemaTags=True)
    for member, value in ("schemaTagsToAdd", tags), ("schemaTagsToRemove", tags), ("propagateSchemaTags", True):
        assert member in registry.error(path, schema=record("a"), **{member: value})["message"]
    assert {registry.code(it) for it in (f"{path}/1/tags", f"GET /schemas/ids/{number}?findTags=PII", "GET /schemas?lifecycle=STRONG")} == {422}


def test_a_format_is_served_or_refused(registry):
    text = "message A { extensions 5000 [declaration = { number: 5000 }]; }"
    answer = registry("POST /subjects/formatted/versions?format=serialized", schemaType="PROTOBUF", schema=text)
    assert answer["schema"] == registry(f"GET /schemas/ids/{answer['id']}?format=serialized")["schema"]
    assert registry.code(f"GET /schemas/ids/{answer['id']}?format=ignore_extensions") == 422


@pytest.mark.parametrize("member, value", [("Metadata", {"properties": {"owner": "me"}}), ("RuleSet", {"domainRules": [RULE]})])
def test_an_override_reaches_a_schema_that_is_registered(registry, member, value):
    old = registry.register(member, '"int"')
    registry(f"PUT /config/{member}", **{f"override{member}": value})
    assert registry.register(member, '"int"') == registry.register(member, '"int"') != old
    assert value in registry(f"GET /subjects/{member}/versions/2").values()


def test_the_version_minus_one_makes_a_schema_the_latest(registry):
    post = lambda *fields, **more: registry("POST /subjects/back/versions", schema=record(*fields), **more)
    first, _, again = post("a"), post("a", "b"), post("a", version=-1)
    assert (again["version"], again["metadata"]) == (3, {"properties": {"confluent:version": "3"}}) and again["id"] != first["id"]
    assert post("a", version=-1) == again
    assert post("c")["metadata"] == post("c")["metadata"] == {"properties": {"confluent:version": "4"}}


def test_null_and_recursive_remove_settings(registry):
    assert registry("PUT /config/unset", normalize="true", compatibility="FULL")["normalize"] is True
    registry("PUT /config/unset", normalize=None)
    assert registry("GET /config/unset") == {"compatibilityLevel": "FULL"}
    for scope in "unset", ":.m:", ":.m:a":
        registry(f"PUT /mode/{scope}", mode="READONLY")
    registry("DELETE /mode/:.m:?recursive=true")
    assert registry.code("GET /mode/:.m:a") == 40409 and registry("GET /mode/unset") == {"mode": "READONLY"}
    registry("PUT /mode/unset", mode=None)
    assert registry.code("GET /mode/unset") == 40409


def test_rules_are_validated_and_lists_go_by_rules_and_aliases(registry):
    wrong = [[RULE, RULE], *([RULE | it] for it in ({"name": "1 a"}, {"type": None}, {"mode": "UPGRADE"}, {"onFailure": "NONE,ERROR"}))]
    assert {registry.code("POST /subjects/ruled/versions", schema='"int"', ruleSet={"domainRules": it}) for it in wrong} == {42210}
    registry.register("ruled", '"int"')
    registry("PUT /config/ruled", validateRules=False)
    registry.register("ruled", '"int"', ruleSet={"domainRules": wrong[0]})
    registry("PUT /config/nickname", alias="ruled")
    assert [(it["version"], it["aliases"]) for it in registry("GET /schemas?subjectPrefix=nick&aliases=true&ruleType=CEL_FIELD")] == [(2, ["nickname"])]


def test_reserved_fields_and_groups_decide_on_compatibility(registry):
    registry("PUT /config/reserved", validateFields=True)
    registry.register("reserved", record("a"), metadata={"properties": {"confluent:reserved": "b, c"}})
    for body in {"schema": record("c")}, {"schema": record("d"), "metadata": {}}:
        assert "reserved field" in registry.error("POST /subjects/reserved/versions", **body)["message"]
    registry("PUT /config/grouped", compatibilityGroup="major")
    assert registry("POST /subjects/grouped/versions", schema='"int"', metadata={"properties": {"major": 1}})["metadata"] == {"properties": {"major": "1"}}
    registry.register("grouped", '"string"', metadata={})


def test_a_browser_ui_finds_the_ids_and_writes_only_from_a_known_host(registry):
    assert registry("GET /v1/metadata/id")["scope"]["clusters"]["kafka-cluster"] and registry("GET /v1/metadata/version")["version"]
    origins = [registry.url, "https://ui.example", "http://127.0.0.1:1", "https://other.example", "null"]
    assert [registry.request("POST /subjects/web/versions", {"schema": '"int"'}, {"Origin": it})[0] for it in origins] == [200, 200, 403, 403, 403]


def test_verify_names_the_obstacles_and_flawed_subjects_evolve(broker, registry):
    flawed = 'syntax = "proto3"; package shop-db; message A { reserved 1; int32 a = 1; %s }'
    inherit(broker, ":.old:avro", 1, schema=record(name="shop-db.R"))
    inherit(broker, ":.old:editions", 2, schemaType="PROTOBUF", schema='edition = "2023";')
    inherit(broker, ":.old:lost", 3, schema='"A"', references=[{"name": "A", "subject": "none", "version": 1}])
    inherit(broker, ":.old:proto", 4, schemaType="PROTOBUF", schema=flawed % "")
    said = schemas(registry, "verify", "--prefix", ":.old:", "--output", "json")
    assert said.code == 1 and [it["id"] for it in json.loads(said.out)["obstacles"]] == [1, 2, 3], said
    assert registry.code("POST /subjects/:.old:avro/versions", schema=record("a", name="shop-db.R")) == 42201
    registry("PUT /config/:.old:avro", validateNewSchemas=False)
    registry.register(":.old:avro", record("a", name="shop-db.R"))
    assert schemas(registry, "verify", "--prefix", ":.old:avro").code == 0
    assert registry("POST /subjects/:.old:proto", schemaType="PROTOBUF", schema=registry("GET /subjects/:.old:proto/versions/1?format=serialized")["schema"])["id"] == 4
    registry.register(":.old:proto", flawed % "int32 b = 2;", schemaType="PROTOBUF")
    assert registry.code("POST /subjects/fresh/versions", schema=flawed % "", schemaType="PROTOBUF") == 42201


def test_an_import_keeps_text_and_guid(broker, registry, make_broker, tmp_path):
    guid, file = str(uuid.UUID(int=7)), str(tmp_path / "export.json")
    inherit(broker, ":.moved:a", 1, schemaType="PROTOBUF", schema='syntax = "proto3";\n\nmessage A {\n  reserved 4, 6, 8;\n}\n')
    inherit(broker, ":.moved:b", 2, schema='{"type": "int"}', guid=guid)
    target = Registry(make_broker(**REGISTRY).start())
    assert schemas(registry, "export", "--prefix", ":.moved:", "--file", file).code == schemas(target, "import", "--file", file).code == 0
    assert target("GET /schemas") == registry("GET /schemas?subjectPrefix=:.moved:") and target(f"GET /schemas/guids/{guid}")
    target("PUT /mode/other", mode="IMPORT")
    assert target.code("POST /subjects/other/versions", schema='"long"', id=9, guid=guid) == 42205
