"""Is an oldClient of old_clients_test.go. Its first argument names the library."""
import asyncio
import sys

library, servers, *topics = sys.argv[1:]
own, left = topics[0], set(topics)


def report(topic, offset, value):
    """Returns whether all topics have ended."""
    print(topic, offset, value.decode(), flush=True)
    if value == b"end":
        left.discard(topic)
    return not left


def kafka_python():
    import kafka

    kafka.KafkaProducer(bootstrap_servers=servers).send(own, b"end").get()
    consumer = kafka.KafkaConsumer(*topics, bootstrap_servers=servers, group_id=own, auto_offset_reset="earliest")
    for r in consumer:
        if report(r.topic, r.offset, r.value):
            return consumer.close()


async def aiokafka():
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

    async with AIOKafkaProducer(bootstrap_servers=servers) as producer:
        await producer.send_and_wait(own, b"end")
    settings = dict(bootstrap_servers=servers, group_id=own, auto_offset_reset="earliest", isolation_level="read_committed")
    async with AIOKafkaConsumer(*topics, **settings) as consumer:
        async for r in consumer:
            if report(r.topic, r.offset, r.value):
                return


def librdkafka():
    import confluent_kafka as ck

    assert ck.libversion()[0].startswith("1.6."), ck.libversion()
    producer = ck.Producer({"bootstrap.servers": servers})
    producer.produce(own, b"end")
    producer.flush()
    consumer = ck.Consumer({"bootstrap.servers": servers, "group.id": own, "auto.offset.reset": "earliest"})
    consumer.subscribe(topics)
    while True:
        r = consumer.poll()
        if r.error():
            raise ck.KafkaException(r.error())
        if report(r.topic(), r.offset(), r.value()):
            return consumer.close()


{"kafka-python": kafka_python, "aiokafka": lambda: asyncio.run(aiokafka()), "librdkafka": librdkafka}[library]()
