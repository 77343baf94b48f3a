"""kafka-python for harness/logins.py."""

import json
import sys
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


for login in json.load(sys.stdin):
    try:
        print("ok" if round_trip(login) else "read another record")
    except Exception as error:
        print(repr(error))
