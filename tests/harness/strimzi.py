"""What Strimzi's operator gives a pod: the files of its ConfigMap, and its secrets."""

import base64

from .certificates import authority

CLUSTER_ID = "-Q3vFq8mS0e7Zk1x9aB4cw"
PROVIDERS = {
    "config.providers": "strimzienv,strimzisecrets",
    "config.providers.strimzienv.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
    "config.providers.strimzienv.param.allowlist.pattern": ".*",
    "config.providers.strimzisecrets.class": "io.strimzi.kafka.KubernetesSecretConfigProvider",
}


def server_config(namespace, pod, roles, voters, host, *, bind="0.0.0.0", volumes=("/var/lib/kafka/data",)):
    """`pod` ends with the node's id. `voters` has the controllers' hosts by id. Clients connect to port 9092."""
    id = pod.rsplit("-", 1)[1]
    ports = {"CONTROLPLANE-9090": 9090} if "controller" in roles else {}
    ports |= {"REPLICATION-9091": 9091, "PLAIN-9092": 9092} if "broker" in roles else {}
    keys = {
        "node.id": id,
        "process.roles": roles,
        "controller.listener.names": "CONTROLPLANE-9090",
        "controller.quorum.voters": ",".join(f"{voter}@{at}:9090" for voter, at in voters.items()),
        "log.dirs": ",".join(f"{volume}/kafka-log{id}" for volume in volumes),
        "metadata.log.dir": f"{volumes[0]}/kafka-log{id}",
        "listeners": ",".join(f"{name}://{bind}:{port}" for name, port in ports.items()),
        "advertised.listeners": ",".join(f"{name}://{host}:{port}" for name, port in ports.items()),
        "listener.security.protocol.map": "CONTROLPLANE-9090:SSL,REPLICATION-9091:SSL,PLAIN-9092:PLAINTEXT",
        "min.insync.replicas": "1",
        "sasl.enabled.mechanisms": "",
        "ssl.endpoint.identification.algorithm": "HTTPS",
        **PROVIDERS,
    }
    if "broker" in roles:
        keys["inter.broker.listener.name"] = "REPLICATION-9091"
    for listener in ["controlplane-9090", *(["replication-9091"] if "broker" in roles else [])]:
        tls = {
            "keystore.type": "PEM",
            "keystore.certificate.chain": f"${{strimzisecrets:{namespace}/{pod}:{pod}.crt}}",
            "keystore.key": f"${{strimzisecrets:{namespace}/{pod}:{pod}.key}}",
            "truststore.type": "PEM",
            "truststore.certificates": f"${{strimzisecrets:{namespace}/trust-bundle:*.crt}}",
            "client.auth": "required",
        }
        keys |= {f"listener.name.{listener}.ssl.{key}": value for key, value in tls.items()}
    return keys


def files(keys):
    return {
        "server.config": "".join(f"{key}={value}\n" for key, value in keys.items()),
        "cluster.id": CLUSTER_ID,
        "metadata.version": "4.3-IV0",
        "log4j2.properties": "rootLogger.level = INFO\n",
    }


class Secrets:
    """`data` has the content of each secret by its name."""

    def __init__(self, directory):
        self.authority = authority(directory)
        self.data = {"trust-bundle": {"cluster-ca.crt": _encoded(self.authority.certificate)}}

    def add(self, pod, alternative_name):
        issued = self.authority.issue(pod, "/O=io.strimzi/CN=cluster-kafka", [f"subjectAltName={alternative_name}"])
        self.data[pod] = {f"{pod}.crt": _encoded(issued.certificate), f"{pod}.key": _encoded(issued.key)}


def _encoded(file):
    return base64.b64encode(file.read_bytes()).decode()
