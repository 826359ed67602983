"""Runs the steps that steps_test.go describes. The arguments are a topic and settings."""
import sys

import confluent_kafka as ck

topic, settings = sys.argv[1], dict(s.split("=") for s in sys.argv[2:])
for line in sys.stdin:
    try:
        match line.split():
            case ["new"]:
                producer = ck.Producer(settings)
            case ["init"]:
                producer.init_transactions()
            case ["begin"]:
                producer.begin_transaction()
            case ["send", partition, value]:
                errors = []
                producer.produce(topic, value, partition=int(partition), on_delivery=lambda e, _: errors.append(e))
                producer.flush()
                if errors[0]:
                    raise ck.KafkaException(errors[0])
            case ["set", name, value]:
                settings[name] = value
            case ["relay", *values]:
                errors = []
                for value in values:
                    producer.produce(topic, value, "compressible" * 20, headers={"id": value}, on_delivery=lambda e, _: errors.append(e))
                producer.flush()
                for error in filter(None, errors):
                    raise ck.KafkaException(error)
            case ["commit"]:
                producer.commit_transaction()
            case ["abort"]:
                producer.abort_transaction()
            case ["assign"]:
                consumer = ck.Consumer(settings | {"group.id": topic})
                consumer.assign([ck.TopicPartition(topic, 0, 0)])
            case ["read", value]:
                got = consumer.poll().value().decode()
                assert got == value, got
            case _:
                raise AssertionError(line)
        print("ok", flush=True)
    except (ck.KafkaException, SystemError) as e:  # the latter wraps a fatal error that meets a callback
        error = (e.__cause__ or e).args[0]
        print("abortable" if error.txn_requires_abort() else "fatal" if error.fatal() else "failed", error, flush=True)
