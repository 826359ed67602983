"""Given brokers, a registry and the same with a second context, writes records with Confluent's serializers.

Prints each topic's records as the deserializers decode them, in the form of `teralog consume -o jsonl`.
"""

import faulthandler
import json
import random
import sys
from base64 import b64encode
from collections import defaultdict
from pathlib import Path

import avro_orders
import protobuf_orders
from confluent_kafka import Producer
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, record_subject_name_strategy
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from values import boolean, signed, text, tree

faulthandler.dump_traceback_later(120)  # shows where it hangs, before the test ends it
brokers, url, with_contexts = sys.argv[1:]
producer = Producer({"bootstrap.servers": brokers, "enable.idempotence": True})
registry = SchemaRegistryClient({"url": url})
expected = defaultdict(list)


def schema(kind, definition, references):
    """Registers the references, a dict of schemas by name."""
    for name, referenced in references.items():
        registry.register_schema(name, referenced)
    return Schema(json.dumps(definition), kind, [SchemaReference(name, name, 1) for name in references])


def framed(kind, name, serialize, deserialize, as_json=lambda value: value):
    """Returns a function from a value to a part: a key or value for write."""

    def part(value, context):
        encoded = serialize(value, context)
        described = {"id": int.from_bytes(encoded[1:5], "big"), "type": kind, "name": name}
        return encoded, {context.field: as_json(deserialize(encoded, context)), context.field + "Schema": described}

    return lambda value: lambda context: part(value, context)


def unframed(string):
    return lambda context: (string, {context.field: string})


def undecodable(string):
    return lambda context: (string, {context.field: string, context.field + "Error": True})


def avro(name, definition, references={}, as_json=avro_orders.as_json, conf=None):
    serializer = AvroSerializer(registry, schema("AVRO", definition, references), conf=conf)
    return framed("AVRO", name, serializer, AvroDeserializer(registry), as_json)


def write(topic, key, value):
    key, key_json = key(SerializationContext(topic, "key"))
    value, value_json = value(SerializationContext(topic, "value"))
    producer.produce(topic, key=key, value=value)
    expected[topic].append(key_json | value_json)


string_key, long_key = avro("string", {"type": "string"}), avro("long", {"type": "long"})

address = schema("AVRO", avro_orders.ADDRESS, {"geo.Country": schema("AVRO", avro_orders.COUNTRY, {})})
order = avro("shop.Order", avro_orders.ORDER, {"geo.Address": address})
for i in range(200):
    write("avro", string_key(f"o-{i % 50}" if i < 150 else text()), order(avro_orders.order()))
    if i == 100:
        write("avro", string_key("o-17"), unframed(None))
        write("avro", unframed("plain"), unframed('{"not": "framed"}'))
        write("avro", unframed("\0\0\1\2\3unknown id"), undecodable("\0\0\1\2\3unknown id"))

# The serializer writes a value of the type bytes without its length.
for name, value in {"bytes": b"\2\xfb\xff", "double": 0.1, "boolean": False, "string": ""}.items():
    write("avro", string_key(name), avro(name, {"type": name})(value))

# Plain 64-bit keys that begin like the frame of a long: in a topic without a key subject, and in one with another.
long_id = registry.register_schema("unrelated-key", Schema('"long"', "AVRO"))
write("mixed-keys", string_key("framed"), unframed("x"))
string_value = avro("string", {"type": "string"})  # a new serializer would register its schema for every record
for topic in ["plain-keys", "mixed-keys"]:
    for number in [long_id, *range(64, 128)]:
        write(topic, unframed(f"\0\0\0\0{number:c}\x7f\x01\x02"), string_value("decoded"))
    write(topic, lambda _: (key := (long_id << 24 | 0x809674).to_bytes(8, "big"), {"key": {"base64": b64encode(key).decode()}}), unframed("x"))

# Events with the same fields, under a key that is a record.
events = [avro_orders.record(name, id="int") for name in ["shop.Placed", "shop.Cancelled"]]
record_key = avro("shop.Key", avro_orders.record("shop.Key", id="int"))
for number, name in enumerate(["Placed", "Cancelled"], 1001):
    event = avro("shop." + name, events, as_json=lambda value: {name: value})
    write("events", record_key({"id": number}), event(("shop." + name, {"id": 7})))

# The id is not under the subject that Teralog sends.
by_record = avro("shop.Placed", events[0], conf={"subject.name.strategy": record_subject_name_strategy})
write("by-record", unframed("k"), by_record({"id": 7}))

# The ids in the context .pay are those of other schemas in the default context.
pay, reader = (SchemaRegistryClient({"url": with_contexts + path}) for path in ["/contexts/.pay", ""])
payment_key, payment = (
    framed("AVRO", name, AvroSerializer(pay, json.dumps(avro_orders.record(name, **fields))), AvroDeserializer(reader))
    for name, fields in {"pay.Key": {"number": "int"}, "pay.Payment": {"payer": "string", "cents": "long"}}.items()
)
write("payments", payment_key({"number": 7}), payment({"payer": "ann", "cents": 1230}))
assert expected["payments"][0]["value"] == {"payer": "ann", "cents": 1230}
assert "Payment" not in registry.get_schema(expected["payments"][0]["valueSchema"]["id"]).schema_str

for message in protobuf_orders.TYPES:
    serializer, deserializer = ProtobufSerializer(message, registry), ProtobufDeserializer(message)
    part = framed("PROTOBUF", message.DESCRIPTOR.full_name, serializer, deserializer, protobuf_orders.as_json)
    write("protobuf", long_key(42), part(message(sku="") if message.DESCRIPTOR.name == "Item" else message()))
    for _ in range(60):
        write("protobuf", long_key(signed(64)), part(protobuf_orders.fill(message())))

# Java's serializer registers text. The registry returns that text, with references to the files that it imports.
references = []
for name, messages in {"money": [], "item": [protobuf_orders.item.Item], "order": protobuf_orders.TYPES[:3]}.items():
    source = Path(__file__).with_name("shop").joinpath(name + ".proto").read_text()
    number = registry.register_schema("text-" + name, Schema(source, "PROTOBUF", references))
    references = [SchemaReference(f"shop/{name}.proto", "text-" + name, 1)]
    for index, message in enumerate(messages):
        frame = b"\0" + number.to_bytes(4, "big") + (bytes([2, 2 * index]) if index else b"\0")
        serialize, deserialize = lambda value, _: frame + value.SerializeToString(), ProtobufDeserializer(message)
        part = framed("PROTOBUF", message.DESCRIPTOR.full_name, serialize, deserialize, protobuf_orders.as_json)
        for _ in range(60):
            write("proto-text", unframed("k"), part(protobuf_orders.fill(message())))

draft = {"$schema": "http://json-schema.org/draft-07/schema#", "type": "object"}
customer = schema("JSON", draft | {"title": "Customer", "properties": {"name": {"type": "string"}}}, {})
properties = {"id": {"type": "integer"}, "customer": {"$ref": "customer.json"}, "replaces": {"$ref": "#"}}
invoices = schema("JSON", draft | {"title": "Invoice", "properties": properties}, {"customer.json": customer})
part = framed("JSON", "Invoice", JSONSerializer(invoices, registry), JSONDeserializer(None, schema_registry_client=registry))


def invoice():
    extra = tree(lambda: signed(64) if boolean() else random.uniform(-1e9, 1e9))
    return {"id": signed(64), "customer": {"name": text()}, "extra": extra} | ({"replaces": invoice()} if boolean() else {})


for _ in range(100):
    write("json", part({"id": signed(64)}), part(invoice()))

assert producer.flush(60) == 0
json.dump(expected, sys.stdout, allow_nan=False)
