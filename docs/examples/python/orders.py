# /// script
# requires-python = ">=3.15"
# dependencies = ["confluent-kafka==2.16.2"]
# ///
"""The order service that ../README.md describes, with confluent-kafka."""

import os
import re
import signal
import sys
import threading
from pathlib import Path

from confluent_kafka import AcknowledgeType, KafkaException, Producer, ShareConsumer

KNOWN_EVENT = r"created \d{1,3}[smh]|paid|timeout|packed [A-Z]{2}|delivered"
TRANSITIONS = {
    ("new", "created"): "open",
    ("open", "paid"): "paid",
    ("open", "timeout"): "expired",
    ("expired", "paid"): "refunded",
    ("paid", "packed"): "shipped",
    ("shipped", "delivered"): "closed",
}


class PermanentError(Exception):
    """A failure that no retry can mend."""


class Database:
    """A directory with a file for each order. It stands in for a real database."""

    def __init__(self, directory):
        self.directory = Path(directory)

    def load(self, order):
        """Return an order's state, and all events that it has received."""
        try:
            state, *events = (self.directory / order).read_text().split("\n")
            return state, events
        except FileNotFoundError:
            return "new", []

    def save(self, order, state, events):
        draft = self.directory / f"{order}.tmp"
        draft.write_text("\n".join([state, *events]))
        draft.replace(self.directory / order)

    def countries(self):
        """Return the countries that have a carrier."""
        return (self.directory / "countries.txt").read_text().split()


class Change:
    """What an event does to its order. It is saved once its writes are stored."""

    def __init__(self, record, producer, db):
        self.record, self.producer, self.db = record, producer, db
        self.order = (record.key() or b"").decode(errors="replace")
        self.event = (record.value() or b"").decode(errors="replace")
        self.failure = None
        try:
            self.apply()
        except (PermanentError, KafkaException, BufferError, OSError) as error:
            self.failure = error

    def apply(self):
        if not re.fullmatch(r"[\w-]{1,64}", self.order, re.ASCII) or not re.fullmatch(KNOWN_EVENT, self.event, re.ASCII):
            raise PermanentError("not an order id and a known event")
        self.state, self.events = self.db.load(self.order)
        self.repeat = self.event in self.events
        if not self.repeat:
            self.events.append(self.event)
            while self.step():  # an event that came early takes effect once the order's state fits it
                pass

    def step(self):
        for event in self.events:
            name, _, detail = event.partition(" ")
            if state := TRANSITIONS.get((self.state, name)):
                self.enter(state, detail)
                return True
        return False

    def enter(self, state, detail):
        """Start the work for the order's next state."""
        if state == "open":
            self.producer.produce("orders-later", "timeout", self.order, headers={"delay": detail}, on_delivery=self.written)
        elif state == "paid":  # a tombstone cancels the time-out
            self.producer.produce("orders-later", None, self.order, on_delivery=self.written)
        elif state == "shipped" and detail not in self.db.countries():
            raise PermanentError(f"no carrier for {detail}")
        self.state = state

    def written(self, error, _):
        self.failure = self.failure or error and KafkaException(error)

    def finish(self):
        """Save the change, and return what the queue is to do with its event."""
        try:
            if self.failure:
                raise self.failure
            # Saving comes last, so that a crash repeats the writes instead of skipping them.
            self.db.save(self.order, self.state, self.events)
        except Exception as error:
            print(f"{self.order}: {self.event} failed: {error}")
            return AcknowledgeType.REJECT if isinstance(error, PermanentError) else AcknowledgeType.RELEASE
        print(f"{self.order}: {self.event} " + ("is a repeat" if self.repeat else f"-> {self.state}"))
        return AcknowledgeType.ACCEPT


def acknowledged(offsets, error):
    if error:
        print(f"not acknowledged, so they may come again: {offsets}: {error}")


def main():
    connection = {
        "bootstrap.servers": os.environ["ORDERS_KAFKA_BROKERS"],
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": os.environ["ORDERS_CA"],
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": "fulfilment",
        "sasl.password": os.environ["ORDERS_PASSWORD"],
    }
    producer = Producer(connection | {
        "enable.idempotence": True,
        "partitioner": "murmur2_random",  # the default puts a key elsewhere than Go and Java do
    })
    consumer = ShareConsumer(connection | {
        "group.id": "fulfilment",
        "share.acknowledgement.mode": "explicit",
        "max.poll.records": 100,  # few enough to finish before their locks run out
    })
    consumer.set_acknowledgement_commit_callback(acknowledged)
    db = Database(os.environ["ORDERS_DB"])

    stopping = threading.Event()
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda *_: stopping.set())
    sys.stdout.reconfigure(line_buffering=True)

    with consumer:
        consumer.subscribe(["orders"])
        while not stopping.is_set():
            # A strict queue hands out one event of an order at a time, so those of a poll are independent.
            changes = []
            for record in consumer.poll(1.0):
                if record.error():
                    raise KafkaException(record.error())
                changes.append(Change(record, producer, db))
            producer.flush()
            for change in changes:
                consumer.acknowledge(change.record, change.finish())


if __name__ == "__main__":
    main()
