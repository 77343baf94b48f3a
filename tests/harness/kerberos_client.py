"""Runs on the system's Python, which has Debian's python3-gssapi, with the tickets of KRB5CCNAME.
`token` prints a first GSSAPI message in hex; `produce BROKER TOPIC VALUE` writes a record with kafka-python."""

import sys

import gssapi

if sys.argv[1] == "token":
    service = gssapi.Name("kafka@localhost", gssapi.NameType.hostbased_service)
    print(gssapi.SecurityContext(name=service, usage="initiate").step().hex())
else:
    from kafka import KafkaProducer

    broker, topic, value = sys.argv[2:]
    producer = KafkaProducer(bootstrap_servers=broker, security_protocol="SASL_PLAINTEXT", sasl_mechanism="GSSAPI")
    producer.send(topic, value.encode()).get(30)
    producer.close()
