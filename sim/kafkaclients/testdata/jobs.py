"""Runs the workers that queue_workers_test.go describes, with librdkafka."""

import os
import sys
import threading
import time
import traceback

from confluent_kafka import AcknowledgeType, ShareConsumer

env = os.environ


def run(name, number, millis, kind):
    if kind == "broken" and not os.path.exists(env["REPAIRED"]):
        return AcknowledgeType.REJECT
    began = time.time_ns() // 10**6
    time.sleep(int(millis) / 1000)
    os.write(1, f"{number} {name} {began} {time.time_ns() // 10**6}\n".encode())
    return AcknowledgeType.ACCEPT


def work(name):
    settings = {"bootstrap.servers": env["BROKERS"], "group.id": env["QUEUE"], "share.acknowledgement.mode": "explicit"}
    if env["PER_POLL"] != "0":
        settings["max.poll.records"] = env["PER_POLL"]
    if env["TOKEN_URL"]:
        settings |= {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "sasl.oauthbearer.method": "oidc",
                     "sasl.oauthbearer.token.endpoint.url": env["TOKEN_URL"],
                     "sasl.oauthbearer.client.id": "worker", "sasl.oauthbearer.client.secret": "unused"}
    consumer = ShareConsumer(settings)
    consumer.subscribe([env["QUEUE"]])
    while True:
        records = list(consumer.poll(1.0))
        spoiled = any(r.value().endswith(b"bad") for r in records)
        for r in records:
            consumer.acknowledge(r, AcknowledgeType.RELEASE if spoiled else run(name, *r.value().decode().split()))


def fail(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


threading.excepthook = fail
os.write(1, b"ready\n")
for worker in sys.argv[1:]:
    threading.Thread(target=work, args=[worker]).start()
