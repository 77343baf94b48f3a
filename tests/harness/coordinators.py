"""Single requests to the coordinators of a `Cluster`, for scenarios that move a coordinator between two steps of a protocol."""

import time

from kafka.record.default_records import DefaultRecordBatchBuilder

from .cluster_admin import wait_for

OFFSETS, TRANSACTIONS, SHARE_STATE = "__consumer_offsets", "__transaction_state", "__share_group_state"
NOT_LEADER, LOADING, NOT_AVAILABLE, NOT_COORDINATOR, NOT_ENOUGH_REPLICAS, CONCURRENT, UNSTABLE = 6, 14, 15, 16, 19, 51, 88
RETRIABLE = {NOT_LEADER, LOADING, NOT_AVAILABLE, NOT_COORDINATOR, NOT_ENOUGH_REPLICAS, CONCURRENT, UNSTABLE}


def errors(response):
    """All error codes in a response other than 0."""
    if isinstance(response, dict):
        return {code for key, code in response.items() if key.endswith("ErrorCode") and code} | errors(list(response.values()))
    return set().union(*map(errors, response)) if isinstance(response, list) else set()


def ask_leader(cluster, topic, key, version, partition=0, expect=(), **body):
    """Asks the leader of a partition, again after a retriable error. The response must have exactly the errors in `expect`."""
    response = None

    def answered():
        nonlocal response
        response = cluster.ask(key, version, cluster.wait_for_leader(topic, partition=partition), **body)
        return not errors(response) & RETRIABLE

    wait_for(answered, lambda: f"API key {key}: {response}", 60)
    assert errors(response) == set(expect), response
    return response


def is_stable(cluster, topic, partition):
    """Whether no transaction is open in the partition."""
    end = cluster.high_watermark(topic, partition)
    topics = [{"Name": topic, "Partitions": [{"PartitionIndex": partition, "Timestamp": -1}]}]
    response = cluster.ask(2, 7, cluster.wait_for_leader(topic, partition=partition), ReplicaId=-1, IsolationLevel=1, Topics=topics)
    return response["Topics"][0]["Partitions"][0]["Offset"] >= end


def share_from_earliest(cluster, group):
    resource, key = {"ResourceType": 32, "ResourceName": group}, "share.auto.offset.reset"
    assert not errors(cluster.ask(44, 1, Resources=[{**resource, "Configs": [{"Name": key, "Value": "earliest"}]}]))
    value = lambda broker: cluster.ask(32, 4, broker, Resources=[{**resource, "ConfigurationKeys": [key]}])["Results"][0]["Configs"][0]["Value"]
    wait_for(lambda: all(value(broker) == "earliest" for broker in cluster.live_brokers()), f"every broker knows {key}")


class TransactionalProducer:
    """For clusters whose internal topics have one partition. Its transactional id and its group are named as its topic."""

    def __init__(self, cluster, topic, transaction_version=2):
        self.cluster, self.topic, self.implicit = cluster, topic, transaction_version >= 2
        self._take_epoch(ask_leader(cluster, TRANSACTIONS, 22, 4, TransactionalId=topic, TransactionTimeoutMs=300_000))

    def _take_epoch(self, response):
        self.who = {"TransactionalId": self.topic, "ProducerId": response["ProducerId"], "ProducerEpoch": response["ProducerEpoch"]}
        self.sequences = {}

    def send(self, partition, value, add=True, expect=()):
        if add and not self.implicit:
            fields = {**self.who, "Topics": [{"Name": self.topic, "Partitions": [partition]}]}
            ask_leader(self.cluster, TRANSACTIONS, 24, 3, **{f"V3AndBelow{name}": field for name, field in fields.items()})
        sequence = self.sequences.get(partition, 0)
        batch = DefaultRecordBatchBuilder(2, 0, True, self.who["ProducerId"], self.who["ProducerEpoch"], sequence, 1 << 20)
        batch.append(0, int(time.time() * 1000), None, value.encode(), [])
        data = [{"Name": self.topic, "PartitionData": [{"Index": partition, "Records": bytes(batch.build())}]}]
        body = {"TransactionalId": self.topic, "Acks": -1, "TimeoutMs": 30000, "TopicData": data}
        ask_leader(self.cluster, self.topic, 0, 12 if self.implicit else 9, partition, expect, **body)
        self.sequences[partition] = sequence + (not expect)

    def send_offset(self, offset):
        if not self.implicit:
            ask_leader(self.cluster, TRANSACTIONS, 25, 3, GroupId=self.topic, **self.who)
        topics = [{"Name": self.topic, "Partitions": [{"PartitionIndex": 0, "CommittedOffset": offset}]}]
        ask_leader(self.cluster, OFFSETS, 28, 5 if self.implicit else 3, GroupId=self.topic, MemberId="", Topics=topics, **self.who)

    def end(self, commit):
        body = {"Committed": commit, **self.who}
        response = ask_leader(self.cluster, TRANSACTIONS, 26, 5 if self.implicit else 3, **body)
        if self.implicit:
            self._take_epoch(response)
