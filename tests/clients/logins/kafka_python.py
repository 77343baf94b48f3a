"""kafka-python for harness/logins.py."""

import json
import logging
import os
import queue
import sys
import threading
from contextlib import closing

from kafka import KafkaConsumer, KafkaProducer, TopicPartition
from kafka.net.sasl.oauth import AbstractTokenProvider


def round_trip(login):
    class Token(AbstractTokenProvider):
        def token(self):
            return login["password"]

    settings = {
        "bootstrap_servers": login["address"], "security_protocol": login["protocol"], "sasl_mechanism": login["mechanism"],
        "sasl_plain_username": login["user"], "sasl_plain_password": login["password"], "sasl_oauth_token_provider": Token(),
        "ssl_cafile": login["ca"], "ssl_certfile": login["certificate"], "ssl_keyfile": login["certificate"], **login["settings"],
    }
    settings = {key: value for key, value in settings.items() if value}
    partition, value = TopicPartition(login["topic"], 0), login["value"].encode()
    with closing(KafkaProducer(**settings)) as producer:
        offset = producer.send(partition.topic, value, partition=0).get(60).offset
    with closing(KafkaConsumer(fetch_max_wait_ms=10, consumer_timeout_ms=60_000, **settings)) as consumer:
        consumer.assign([partition])
        consumer.seek(partition, offset)
        return next(consumer).value == value


def attempt(login, results):
    try:
        results.put("ok" if round_trip(login) else "read another record")
    except Exception as error:
        results.put(repr(error))


class Refusals(logging.Handler):
    """The client only logs a refused login, and goes on trying until a timeout: such a case has to be the last."""

    def emit(self, record):
        if "SaslAuthenticationFailed" in record.getMessage():
            results.put(repr(record.getMessage()))


logging.getLogger("kafka").addHandler(Refusals())
for login in json.load(sys.stdin):
    results = queue.Queue()
    threading.Thread(target=attempt, args=(login, results), daemon=True).start()
    print(results.get(), flush=True)
os._exit(0)
