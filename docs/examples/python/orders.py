# /// script
# requires-python = ">=3.10"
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


class PermanentError(Exception):
    """A failure that no retry can mend."""


class Database:
    """A directory with a file for each order. It stands in for a real database."""

    def __init__(self, directory):
        self.directory = Path(directory)

    def state(self, order):
        try:
            return (self.directory / order).read_text()
        except FileNotFoundError:
            return "new"

    def save(self, order, state):
        draft = self.directory / f"{order}.tmp"
        draft.write_text(state)
        draft.replace(self.directory / order)

    def countries(self):
        """Return those that have a carrier."""
        return (self.directory / "countries.txt").read_text().split()


class Service:
    def __init__(self, producer, db):
        self.producer = producer
        self.db = db

    def process(self, record):
        """Handle a record, and return what the queue is to do with it."""
        order = (record.key() or b"").decode(errors="replace")
        value = (record.value() or b"").decode(errors="replace")
        try:
            self.handle(order, value)
            return AcknowledgeType.ACCEPT
        except PermanentError as error:
            print(f"{order}: {value} failed: {error}")
            return AcknowledgeType.REJECT  # a dead letter
        except (KafkaException, OSError) as error:
            print(f"{order}: {value} failed: {error}")
            return AcknowledgeType.RELEASE  # a retry

    def handle(self, order, value):
        if not re.fullmatch(r"[\w-]{1,64}", order, re.ASCII):
            raise PermanentError("the key is not an order id")

        event, _, detail = value.partition(" ")
        match self.db.state(order), event:
            case "new", "created":
                self.send_later(order, "timeout", headers={"delay": detail})
                state = "open"
            case "open", "paid":
                self.send_later(order, None)  # a tombstone cancels the time-out
                state = "paid"
            case "open", "timeout":
                state = "expired"
            case "expired", "paid":
                state = "refunded"
            case "paid", "packed":
                if detail not in self.db.countries():
                    raise PermanentError(f"no carrier for {detail}")
                state = "shipped"
            case "shipped", "delivered":
                state = "closed"
            case _:  # such as a second delivery, or a time-out that was cancelled too late
                print(f"{order}: {value} ignored")
                return

        # Saving comes last, so that a crash repeats the step above instead of skipping it.
        self.db.save(order, state)
        print(f"{order}: {value} -> {state}")

    def send_later(self, order, value, headers=None):
        """Write to the delay topic, and wait until the record is stored."""
        errors = []
        self.producer.produce("orders-later", key=order, value=value, headers=headers,
                              on_delivery=lambda error, _: errors.append(error))
        self.producer.flush()
        if errors[0]:
            raise KafkaException(errors[0])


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
        "max.poll.records": 20,  # few enough to finish before their locks run out
    })
    service = Service(producer, Database(os.environ["ORDERS_DB"]))

    stopping = threading.Event()
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda *_: stopping.set())
    sys.stdout.reconfigure(line_buffering=True)

    with consumer:
        consumer.subscribe(["orders"])
        while not stopping.is_set():
            for record in consumer.poll(1.0):
                if record.error():
                    raise KafkaException(record.error())
                consumer.acknowledge(record, service.process(record))


if __name__ == "__main__":
    main()
