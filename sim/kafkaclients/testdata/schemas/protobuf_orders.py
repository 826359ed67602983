"""Protobuf messages of every type, and their expected JSON."""

import random
import sys
import tempfile
from datetime import date
from importlib import import_module, resources
from pathlib import Path

from confluent_kafka.schema_registry.confluent.type import decimal_pb2
from confluent_kafka.schema_registry.protobuf import protobuf_to_decimal
from google.protobuf.descriptor import FieldDescriptor as Field
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from google.protobuf.duration_pb2 import Duration
from google.protobuf.json_format import MessageToDict, ParseDict
from google.type import date_pb2
from grpc_tools import protoc
from values import between, binary, boolean, double, real, signed, some, text, tree, unsigned


def compile_shop():
    # Confluent's package has its Decimal only in compiled form, and under another module name.
    sys.modules["confluent.type"] = sys.modules[decimal_pb2.__package__]
    confluent = FileDescriptorSet()
    decimal_pb2.DESCRIPTOR.CopyToProto(confluent.file.add())
    includes = [Path(__file__).parent, resources.files("grpc_tools") / "_proto", Path(date_pb2.__file__).parents[2]]
    with tempfile.TemporaryDirectory() as out:
        Path(out, "confluent").write_bytes(confluent.SerializeToString())
        flags = [f"--descriptor_set_in={out}/confluent", f"--python_out={out}", *(f"-I{path}" for path in includes)]
        assert protoc.main(["protoc", *flags, "shop/money.proto", "shop/item.proto", "shop/order.proto", "shop/common.proto"]) == 0
        sys.path.append(out)
        return import_module("shop.item_pb2"), import_module("shop.order_pb2"), import_module("shop.common_pb2")


item, shop, common = compile_shop()
TYPES = [shop.Scalars, shop.Order, shop.WellKnown, shop.Order.Note, shop.Order.Parcel, shop.Order.Parcel.Label, item.Item, common.Common]

SCALARS = {
    Field.CPPTYPE_INT32: lambda: signed(32),
    Field.CPPTYPE_INT64: lambda: signed(64),
    Field.CPPTYPE_UINT32: lambda: unsigned(32),
    Field.CPPTYPE_UINT64: lambda: unsigned(64),
    Field.CPPTYPE_FLOAT: lambda: real("f", 3.4028234e38),
    Field.CPPTYPE_DOUBLE: double,
    Field.CPPTYPE_BOOL: boolean,
    Field.CPPTYPE_STRING: text,
}


def scalar(field):
    if field.enum_type:
        return random.choice([*field.enum_type.values_by_number, 99])
    return binary() if field.type == Field.TYPE_BYTES else SCALARS[field.cpp_type]()


def nanos():
    return random.choice([0, 1, 120_000, 500_000_000, 999_999_999])


def fill(m):
    """Sets random fields of the message, and returns it."""
    m.SetInParent()
    json = tree(lambda: signed(32) / 8)
    match m.DESCRIPTOR.full_name:
        case "google.protobuf.Any":
            m.Pack(fill(random.choice([shop.Scalars, item.Item, Duration])()))
        case "google.protobuf.Duration":
            sign = random.choice([1, -1])
            m.seconds, m.nanos = sign * between(0, 315_576_000_000), sign * nanos()
        case "google.protobuf.Timestamp":
            m.seconds, m.nanos = between(-62_135_596_800, 253_402_300_799), nanos()
        case "google.protobuf.FieldMask":
            m.paths.extend(some(lambda: random.choice(["state", "scalars.a_double"])))
        case "google.protobuf.Value":
            ParseDict(json, m)
        case "google.protobuf.ListValue":
            m.extend(some(lambda: json))
        case "google.protobuf.Struct":
            m.update(dict(some(lambda: (text(), json))))
        case "confluent.type.Decimal":
            m.value, m.scale = signed(128).to_bytes(16, "big", signed=True), between(-3, 20)
        case "google.type.Decimal":
            m.value = random.choice(["-12.30", "0", "123456789012345678901234567890.5"])
        case "google.type.Date":
            m.year, m.month, m.day = date.fromordinal(random.randint(1, date.max.toordinal())).timetuple()[:3]
        case "google.type.TimeOfDay":
            m.hours, m.minutes, m.seconds, m.nanos = between(0, 23), between(0, 59), between(0, 59), nanos()
        case _:
            for field in m.DESCRIPTOR.fields:
                if field.is_required or random.random() < 0.7:
                    fill_field(m, field)
    return m


def fill_field(m, field):
    value = getattr(m, field.name)
    if field.message_type and field.message_type.GetOptions().map_entry:
        key, element = field.message_type.fields
        for k in dict.fromkeys(some(lambda: scalar(key))):
            if element.message_type:
                fill(value[k])
            else:
                value[k] = scalar(element)
    elif field.is_repeated:
        some(lambda: fill(value.add()) if field.message_type else value.append(scalar(field)))
    elif field.message_type:
        fill(value)
    else:
        setattr(m, field.name, scalar(field))


def as_json(m):
    """Returns ProtoJSON, but for the four types that Teralog prints as text."""
    json = MessageToDict(m)
    if "confluentDecimal" in json:
        json["confluentDecimal"] = f"{protobuf_to_decimal(m.confluent_decimal):f}"
    if "googleDecimal" in json:
        json["googleDecimal"] = m.google_decimal.value
    if "date" in json:
        json["date"] = str(date(m.date.year, m.date.month, m.date.day))
    if "time" in json:
        fraction = Duration(nanos=m.time.nanos).ToJsonString()[1:-1]  # of "0.500s"
        json["time"] = f"{m.time.hours:02}:{m.time.minutes:02}:{m.time.seconds:02}{fraction}"
    return json
