"""protoc and Protobuf's Python library, as the judges of descriptors and records."""

import subprocess
import sys
import tempfile
from pathlib import Path

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.descriptor import FieldDescriptor as Field

#: by the C++ type of a field
VALUES = {
    Field.CPPTYPE_INT32: [0, -1, 2**31 - 1, -(2**31)], Field.CPPTYPE_INT64: [0, -1, 2**63 - 1, -(2**63)],
    Field.CPPTYPE_UINT32: [0, 7, 2**32 - 1], Field.CPPTYPE_UINT64: [0, 7, 2**64 - 1], Field.CPPTYPE_BOOL: [False, True],
    Field.CPPTYPE_FLOAT: [0, 0.1, -2.5e20, float("inf")], Field.CPPTYPE_DOUBLE: [0, 0.1, 1e-300, float("-inf")],
    Field.CPPTYPE_STRING: ["", "a", '注"\\\n\x01{'],
}
#: JSON cannot express every value of these
WELL_KNOWN = {
    "google.protobuf.Timestamp": [{"seconds": -5, "nanos": 1000}, {"seconds": 1700000000}],
    "google.protobuf.Duration": [{"nanos": -500_000_000}, {"seconds": 3, "nanos": 1}],
    "google.protobuf.FieldMask": [{"paths": ["a_b.c", "d"]}],
    "google.protobuf.Value": [{"null_value": 0}, {"number_value": 1.5}, {"string_value": ""}],
    "google.protobuf.Any": [{}, {"type_url": "a/google.protobuf.Any"}],
}


def compile_file(root, name):
    """The file's descriptor, in a pool of its own."""
    with tempfile.TemporaryDirectory() as folder:
        out = Path(folder, "set")
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", f"-I{root}", "--include_imports", f"-o{out}", name], check=True, timeout=120)
        pool = descriptor_pool.DescriptorPool()
        for file in descriptor_pb2.FileDescriptorSet.FromString(out.read_bytes()).file:
            pool.Add(file)
    return pool.FindFileByName(name)


def message_types(messages):
    """With the nested ones, but without map entries."""
    for message in messages:
        if not message.GetOptions().map_entry:
            yield message
            yield from message_types(message.nested_types)


def random_message(descriptor, random, depth=0):
    make = message_factory.GetMessageClass(descriptor)
    if descriptor.full_name in WELL_KNOWN:
        return make(**random.choice(WELL_KNOWN[descriptor.full_name]))

    def value(field):
        if field.message_type:
            return random_message(field.message_type, random, depth + 1)
        if field.enum_type:
            return random.choice(field.enum_type.values).number
        return random.randbytes(random.randrange(5)) if field.type == Field.TYPE_BYTES else random.choice(VALUES[field.cpp_type])

    message = make()
    for field in descriptor.fields:
        if not field.is_required and random.random() > 0.8 - 0.3 * depth:
            continue
        held = getattr(message, field.name)
        if field.message_type and field.message_type.GetOptions().map_entry:
            key, item = field.message_type.fields
            for name in value(key), value(key):
                if item.message_type:
                    held[name].CopyFrom(value(item))
                else:
                    held[name] = value(item)
        elif field.is_repeated:
            held.extend([value(field), value(field)])
        elif field.message_type:
            held.CopyFrom(value(field))
        else:
            setattr(message, field.name, value(field))
    return message


def comparable(encoded, pool):
    """A FileDescriptorProto with its custom options, and without what the stored text orders or spells otherwise."""
    try:
        kind = message_factory.GetMessageClass(pool.FindMessageTypeByName("google.protobuf.FileDescriptorProto"))
    except KeyError:
        kind = descriptor_pb2.FileDescriptorProto
    file = kind.FromString(encoded)
    imports = sorted(name + " public" * (index in file.public_dependency) for index, name in enumerate(file.dependency))
    for name in "name", "public_dependency", "weak_dependency":
        file.ClearField(name)
    file.dependency[:], file.syntax = imports, file.syntax or "proto2"
    for service in file.service:
        for method in service.method:
            method.options.SetInParent()

    def arrange(fields):
        fields.sort(key=lambda field: (field.extendee, field.number))
        for field in fields:
            if field.default_value and field.type in (Field.TYPE_FLOAT, Field.TYPE_DOUBLE):
                field.default_value = f"{float(field.default_value):.6g}"

    arrange(file.extension)
    messages = list(file.message_type)
    for message in messages:
        arrange(message.field)
        arrange(message.extension)
        # protoc leaves out these options, which are only for the source.
        for numbers in message.extension_range:
            numbers.ClearField("options")
        oneofs = [oneof.name for oneof in message.oneof_decl]
        message.oneof_decl.sort(key=lambda oneof: oneof.name)
        for field in message.field:
            if field.HasField("oneof_index"):
                field.oneof_index = sorted(oneofs).index(oneofs[field.oneof_index])
        message.nested_type.sort(key=lambda nested: nested.options.map_entry)
        messages.extend(message.nested_type)
    return file
