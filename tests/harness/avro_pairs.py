"""Random Avro schemas, changed a little, and what Avro's Java library says about each pair."""

import copy
import json
import subprocess

from .jvm import java
from .paths import KAFKA_JARS, ROOT, TOOLS
from .process import die_with_us

PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
DEFAULTS = {"null": None, "boolean": True, "int": 7, "long": 1 << 40, "float": 1.5, "double": 1e-9, "bytes": "\u00ff",
            "string": 'a"\n\u20ac', "array": [], "map": {}, "fixed": "ab"}
LOGICAL = [{"type": "int", "logicalType": "date"}, {"type": "long", "logicalType": "timestamp-millis"},
           {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2},
           {"type": "string", "avro.java.string": "String"}, {"type": "double"}]


class Generator:
    def __init__(self, random):
        self.random = random
        self.count = 0
        #: the full names that a schema may use, its enclosing records among them
        self.defined = []

    def pair(self):
        """A reader's and a writer's schema."""
        self.defined = []
        old = [self.record(3, "")]
        new = copy.deepcopy(old)
        for _ in range(self.random.randint(1, 3)):
            self.change(*self.random.choice(list(places(new))))
        return self.random.sample([json.dumps(old[0]), json.dumps(new[0])], 2)

    def name(self, prefix):
        self.count += 1
        return f"{prefix}{self.count}"

    def named(self, kind, namespace):
        schema = {"name": self.name(kind[0].upper()), "type": kind}
        if self.random.random() < 0.4:
            schema["namespace"] = namespace = self.random.choice(["a", "a.b"])
        if self.random.random() < 0.2:
            schema["doc"] = "about"
        self.defined.append(f"{namespace}.{schema['name']}".lstrip("."))
        return schema, namespace

    def record(self, depth, namespace):
        schema, namespace = self.named("record", namespace)
        return schema | {"fields": [self.field(depth - 1, namespace) for _ in range(self.random.randint(0, 4))]}

    def field(self, depth, namespace):
        field = {"type": self.schema(depth, namespace), "name": self.name("f")}
        first = field["type"][0] if isinstance(field["type"], list) else field["type"]
        kind = first["type"] if isinstance(first, dict) else first
        if kind in DEFAULTS and self.random.random() < 0.5:
            field["default"] = DEFAULTS[kind]
        return field | self.random.choice([{}, {}, {}, {"order": "descending"}, {"tags": {"b": 1.50, "a": [None]}}])

    def schema(self, depth, namespace, in_union=False):
        kinds = ["primitive", "primitive", "logical", "enum", "fixed", "name"]
        kinds += ["record", "array", "map", *([] if in_union else ["union"] * 3)] if depth > 0 else []
        match self.random.choice(kinds):
            case "logical":
                return dict(self.random.choice(LOGICAL))
            case "enum":
                return self.named("enum", namespace)[0] | {"symbols": self.random.sample("ABCD", self.random.randint(1, 3))}
            case "fixed":
                return self.named("fixed", namespace)[0] | {"size": 2}
            case "name" if self.defined:
                return self.random.choice(self.defined)
            case "record":
                return self.record(depth, namespace)
            case "array":
                return {"type": "array", "items": self.schema(depth - 1, namespace)}
            case "map":
                return {"values": self.schema(depth - 1, namespace), "type": "map"}
            case "union":
                return [*self.random.sample(PRIMITIVES, self.random.randint(0, 2)), self.schema(depth - 1, namespace, True)]
        return self.random.choice(PRIMITIVES)

    def change(self, parent, key):
        schema, random = parent[key], self.random
        kind = schema["type"] if isinstance(schema, dict) else None
        if isinstance(schema, list) and schema:
            branch = schema.pop(random.randrange(len(schema)))
            parent[key] = random.choice([schema, branch, [branch, *schema], [*schema, branch, random.choice(PRIMITIVES)]])
        elif kind in ("record", "enum", "fixed") and random.random() < 0.25:
            old = schema["name"]
            schema |= random.choice([{"name": self.name("N")}, {"namespace": "c"}])
            schema |= random.choice([{}, {"aliases": [old]}, {"aliases": [f"a.{old}", f".{old}"]}])
        elif kind == "record":
            self.change_fields(schema["fields"])
        elif kind == "enum":
            schema["symbols"] = random.sample("ABCD", random.randint(1, 4))
            schema |= random.choice([{}, {"default": schema["symbols"][0]}])
        elif kind == "fixed":
            schema["size"] = random.choice([2, 3])
        else:
            parent[key] = random.choice([random.choice(PRIMITIVES), random.choice(PRIMITIVES[2:]), ["null", schema]])
            if key == "type" and random.random() < 0.9:
                parent.pop("default", None)

    def change_fields(self, fields):
        action = self.random.choice(["add", "remove", "rename", "shuffle"]) if fields else "add"
        if action == "add":
            fields.append(self.field(1, ""))
        elif action == "remove":
            fields.remove(self.random.choice(fields))
        elif action == "rename":
            field = self.random.choice(fields)
            aliases = self.random.choice([[], [field["name"]], [field["name"], self.random.choice(fields)["name"]]])
            field |= {"name": self.name("f"), "aliases": aliases}
        else:
            self.random.shuffle(fields)


def places(parent, key=0):
    """Where the schema has a type, as container and key."""
    yield parent, key
    schema = parent[key]
    if isinstance(schema, list):
        for index in range(len(schema)):
            yield from places(schema, index)
    elif isinstance(schema, dict):
        for field in schema.get("fields", []):
            yield from places(field, "type")
        for member in sorted({"items", "values"} & schema.keys()):
            yield from places(schema, member)


def java_verdicts(pairs):
    """For each pair: the verdict, and both schemas as Java prints them."""
    jars = [TOOLS / "avro" / "*", *KAFKA_JARS.glob("jackson-*.jar"), *KAFKA_JARS.glob("slf4j-api-*.jar")]
    command = java(ROOT / "tests" / "harness" / "AvroVerdicts.java", class_path=":".join(map(str, jars)))
    lines = "".join(f"{reader}\t{writer}\n" for reader, writer in pairs)
    done = subprocess.run(die_with_us(command), input=lines, capture_output=True, encoding="utf-8", timeout=300)
    assert done.returncode == 0, done.stderr
    return [line.split("\t") for line in done.stdout.splitlines()]
