"""Avro records of every type, and their expected JSON."""

import base64
import json
import math
import random
import struct
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from uuid import UUID

from fastavro.read import LOGICAL_READERS
from values import between, binary, boolean, double, real, signed, some, text

del LOGICAL_READERS["fixed-duration"]  # it would convert months to days

DAY = 86400
FIRST_DAY, LAST_DAY = -719162, 2932896  # of the years 1 and 9999


def record(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": n, "type": t} for n, t in fields.items()]}


def logical(base, kind, **attributes):
    return {"type": base, "logicalType": kind, **attributes}


def instant(per_second):
    return between(FIRST_DAY * DAY * per_second, (LAST_DAY + 1) * DAY * per_second - 1)


def decimal(digits, scale):
    return Decimal(f"{between(1 - 10**digits, 10**digits - 1)}E-{scale}")


def address():
    return {"street": text(), "country": random.choice(["DE", "NZ"])}


COUNTRY = {"type": "enum", "name": "Country", "namespace": "geo", "symbols": ["DE", "NZ"]}
ADDRESS = record("geo.Address", street="string", country="geo.Country")

# The type and the generator of each field.
FIELDS = {
    "null": ("null", lambda: None),
    "boolean": ("boolean", boolean),
    "int": ("int", lambda: signed(32)),
    "long": ("long", lambda: signed(64)),
    "float": ("float", lambda: real("f", 1e-45, 3.4028234e38)),
    "double": ("double", double),
    "bytes": ("bytes", binary),
    "string": ("string", text),
    "fixed": ({"type": "fixed", "name": "Hash", "size": 4}, lambda: random.randbytes(4)),
    "hashes": ({"type": "array", "items": "Hash"}, lambda: some(lambda: random.randbytes(4))),
    "matrix": ({"type": "array", "items": {"type": "array", "items": "long"}}, lambda: some(lambda: some(lambda: signed(64)))),
    "addresses": ({"type": "map", "values": "geo.Address"}, lambda: dict(some(lambda: (text(), address())))),
    "nested": (record("Parcel", label=record("post.Label", code="long")), lambda: {"label": {"code": signed(64)}}),
    "union": (["string", "null", "long", "bytes", "geo.Address"], lambda: random.choice([text(), None, signed(64), binary(), address()])),
    "replaces": (["null", "Order"], lambda: None if boolean() else order()),
    "decimal": (logical("bytes", "decimal", precision=38, scale=2), lambda: decimal(38, 2)),
    "whole_decimal": (logical("bytes", "decimal", precision=5), lambda: decimal(5, 0)),
    "fixed_decimal": (logical("fixed", "decimal", name="Rate", size=8, precision=18, scale=9), lambda: decimal(18, 9)),
    "uuid": (logical("string", "uuid"), lambda: UUID(bytes=random.randbytes(16))),
    "fixed_uuid": (logical("fixed", "uuid", name="Id", size=16), lambda: random.randbytes(16)),
    "date": (logical("int", "date"), lambda: between(FIRST_DAY, LAST_DAY)),
    "time_millis": (logical("int", "time-millis"), lambda: between(0, DAY * 10**3 - 1)),
    "time_micros": (logical("long", "time-micros"), lambda: between(0, DAY * 10**6 - 1)),
    "timestamp_millis": (["null", logical("long", "timestamp-millis")], lambda: instant(10**3)),
    "timestamp_micros": (logical("long", "timestamp-micros"), lambda: instant(10**6)),
    "timestamp_nanos": (logical("long", "timestamp-nanos"), lambda: signed(64)),
    "local_millis": (logical("long", "local-timestamp-millis"), lambda: instant(10**3)),
    "local_micros": (logical("long", "local-timestamp-micros"), lambda: instant(10**6)),
    "local_nanos": (logical("long", "local-timestamp-nanos"), lambda: signed(64)),
    "duration": (logical("fixed", "duration", name="Period", size=12), lambda: random.randbytes(12)),
    "unknown_logical": (logical("long", "parsecs"), lambda: signed(64)),
}
ORDER = record("Order", **{name: kind for name, (kind, _) in FIELDS.items()}) | {"namespace": "shop"}


def order():
    return {name: value() for name, (_, value) in FIELDS.items()}


def as_json(value, field=""):
    """Formats what fastavro has decoded. The field's name tells the precision."""
    if field == "union" and value is not None:  # its string and its bytes would look alike
        return {{str: "string", int: "long", bytes: "bytes", dict: "Address"}[type(value)]: as_json(value)}
    match value:
        case dict():
            return {name: as_json(v, name) for name, v in value.items()}
        case list():
            return [as_json(v) for v in value]
        case float() if not math.isfinite(value):
            return json.dumps(value)
        case float() if field == "float":
            candidates = (float(f"{value:.{digits}g}") for digits in range(1, 10))
            return next(c for c in candidates if abs(c) < 3.4028236e38 and struct.pack("f", c) == struct.pack("f", value))
        case bytes() if field == "duration":
            return dict(zip(["months", "days", "milliseconds"], struct.unpack("<III", value)))
        case bytes():
            return base64.b64encode(value).decode()
        case Decimal():
            return f"{value:f}"
        case datetime() | time():
            return value.isoformat(timespec="milliseconds" if field.endswith("millis") else "microseconds").replace("+00:00", "Z")
        case date() | UUID():
            return str(value)
        case int() if field.endswith("nanos"):  # fastavro leaves these as numbers
            seconds, nanos = divmod(value, 10**9)
            return f"{datetime(1970, 1, 1) + timedelta(seconds=seconds):%FT%T}.{nanos:09}" + ("" if field == "local_nanos" else "Z")
    return value
