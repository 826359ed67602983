"""With the properties in a file, writes a record for each further argument, and prints as many values."""

import sys
from pathlib import Path

from confluent_kafka import Consumer, Producer

file, *keys = sys.argv[1:]
settings = dict(line.split("=", 1) for line in Path(file).read_text().splitlines() if "=" in line)
producer = Producer(settings)
for key in keys:
    producer.produce("orders", key=key, value="python")
producer.flush()

consumer = Consumer(settings)
consumer.subscribe(["orders"])
for record in consumer.consume(len(keys)):
    print(record.value().decode())
    consumer.store_offsets(record)
consumer.close()
