"""The chart in kubernetes/redis-chart as a dependency of an application's chart.

    python3 tests/interop/kubernetes/swap.py DIRECTORY   (with srvraft and cltraft; needs what manifests.py needs)

Nodes and the takeover run as processes, with the rendered arguments, variables and Secrets. Only their paths and
addresses differ. Helm looks up the earlier release in a stand-in for the Kubernetes API.
"""

import base64
import contextlib
import http.server
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from pathlib import Path

import chart
import manifests
import yaml
from releases import main_container, pods, variables

CHART = chart.KUBERNETES / "redis-chart"
PASSWORD = "a-password-of-sufficient-length"
OPEN = {"auth": {"enabled": False}, "raftkv": {"protectedMode": False}}
SKIP = {"takeover": {"skip": True}}
OLD_CLAIM = "redis-data-shop-redis-master-0"
RESOLVER = "/etc/resolv.conf"
SET_COMMAND = b"*3\r\n$3\r\nSET\r\n$6\r\ncolour\r\n$4\r\nblue\r\n"
# What an application's chart reads from its dependency.
APPLICATION = """
{{- $store := .Subcharts.ALIAS }}
apiVersion: v1
kind: ConfigMap
metadata: {name: application}
data:
  secret: {{ include "ALIAS.secretName" $store }}
  key: {{ include "ALIAS.secretPasswordKey" $store }}
  ports: "{{ .Values.ALIAS.master.service.ports.redis }} {{ .Values.ALIAS.primary.service.ports.valkey }}"
  podPorts: "{{ .Values.ALIAS.master.containerPorts.redis }} {{ .Values.ALIAS.primary.containerPorts.valkey }}
    {{ .Values.ALIAS.replica.containerPorts.redis }} {{ .Values.ALIAS.sentinel.service.ports.sentinel }}"
"""


def render(values, alias="redis", cluster=None, shared=None):
    """The objects of the release `shop`, by kind and name. `cluster`: the objects that Helm sees."""
    if cluster is None:
        values = SKIP | values
    dependency = {"name": "raftkv-redis", "version": "*", "alias": alias}
    parent = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]}
    with tempfile.TemporaryDirectory() as directory, api(cluster) as flags:
        shutil.copytree(CHART, Path(directory, "charts/raftkv-redis"))
        Path(directory, "Chart.yaml").write_text(yaml.safe_dump(parent))
        Path(directory, "templates").mkdir()
        Path(directory, "templates/application.yaml").write_text(APPLICATION.replace("ALIAS", alias))
        done = chart.helm({alias: values, "global": shared or {}}, "template", "shop", directory, "-n", "store", *flags)
    if done.returncode != 0:
        raise RuntimeError(done.stderr)
    things = [thing for thing in chart.documents(done.stdout) if thing]
    objects = {manifests.key(thing): thing for thing in things}
    assert len(objects) == len(things), "two objects have one name"
    return objects


GROUPS = {
    "v1": ["ConfigMap", "PersistentVolumeClaim", "Pod", "Secret", "Service", "ServiceAccount"],
    "apps/v1": ["StatefulSet"],
    "batch/v1": ["Job"],
    "networking.k8s.io/v1": ["NetworkPolicy"],
    "policy/v1": ["PodDisruptionBudget"],
    "rbac.authorization.k8s.io/v1": ["Role", "RoleBinding"],
}


def api_answers(things):
    """The answer to each path that exists."""
    groups = [
        {"name": group.split("/")[0], "versions": [{"groupVersion": group, "version": "v1"}]}
        for group in GROUPS
        if group != "v1"
    ]
    answers = {"/version": {"gitVersion": "v1.29.0"}, "/api": {"versions": ["v1"]}, "/apis": {"groups": groups}}
    for group, kinds in GROUPS.items():
        base = "/api/v1" if group == "v1" else f"/apis/{group}"
        resources = [{"name": f"{kind.lower()}s", "kind": kind, "namespaced": True} for kind in kinds]
        answers[base] = {"groupVersion": group, "resources": resources}
        for kind in kinds:
            path = f"{base}/namespaces/store/{kind.lower()}s"
            items = [thing | {"apiVersion": group} for thing in things if thing["kind"] == kind]
            answers[path] = {"apiVersion": group, "kind": f"{kind}List", "items": items}
            answers |= {f"{path}/{item['metadata']['name']}": item for item in items}
    return answers


@contextlib.contextmanager
def api(things):
    """Yields the flags with which Helm sees these objects."""
    if things is None:
        yield ["--kube-version=1.29.0"]
        return
    answers = api_answers(things)

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            answer = answers.get(self.path.partition("?")[0])
            self.send_response(200 if answer else 404)
            self.send_header("Content-Type", "application/json" if answer else "text/plain")
            self.end_headers()
            self.wfile.write(json.dumps(answer).encode() if answer else b"")

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            address = f"http://127.0.0.1:{server.server_port}"
            yield ["--dry-run=server", "--is-upgrade", "--disable-openapi-validation"] + [
                f"--kubeconfig={os.devnull}",
                f"--kube-apiserver={address}",
            ]
        finally:
            server.shutdown()


def existing(kind, name, **fields):
    """An object of the earlier release."""
    labels = {"app.kubernetes.io/instance": "shop", "app.kubernetes.io/managed-by": "Helm"}
    annotations = {"meta.helm.sh/release-name": "shop", "meta.helm.sh/release-namespace": "store"}
    return {"kind": kind, "metadata": {"name": name, "labels": labels, "annotations": annotations}} | fields


def secret(objects, name, key):
    return base64.b64decode(objects[f"Secret/{name}"]["data"][key]).decode()


def notes_of(objects):
    return objects["ConfigMap/shop-redis-notes"]["data"]["notes"]


def nodes_behind(objects, host, port):
    """The pod to whose Redis port this address leads."""
    service = objects[f"Service/{host}"]["spec"]
    [pod] = [pod for pod in pods(objects).values() if manifests.selects(service["selector"], pod)]
    [target] = [it["targetPort"] for it in service["ports"] if it["port"] == port]
    container = pod["spec"]["containers"][0]
    [number] = [it["containerPort"] for it in container["ports"] if it["name"] == target]
    assert str(number) == variables(container)["RAFTKV_STANDALONE_PORT"]
    return pod


def admits(objects, pod, labels, port=6379):
    """Whether the NetworkPolicies let a pod of the same namespace with these labels reach `pod`."""
    policies = [thing["spec"] for thing in objects.values() if thing["kind"] == "NetworkPolicy"]
    policies = [it for it in policies if manifests.selects(it["podSelector"].get("matchLabels"), pod)]
    rules = [rule for it in policies for rule in it.get("ingress", []) if port in [p["port"] for p in rule["ports"]]]
    peers = [peer for rule in rules for peer in rule.get("from", [{"podSelector": {"matchLabels": {}}}])]
    local = [peer["podSelector"]["matchLabels"] for peer in peers if "namespaceSelector" not in peer]
    return not policies or any(wanted.items() <= labels.items() for wanted in local)


class Machine(contextlib.ExitStack):
    """Runs the containers of a rendered release. A directory stands for the root of their file systems."""

    def __init__(self, objects, pod):
        super().__init__()
        self.objects, self.pod, self.root = objects, pod, Path(self.enter_context(tempfile.TemporaryDirectory()))
        [self.name] = [name.split("/")[1] for name, it in pods(objects).items() if it is pod]
        self.peers = [f"127.0.0.1:{self.reserve_address()[1]}" for _ in range(3)]
        self.clients = [self.reserve_address() for _ in range(3)]
        self.domain = "cluster.local"

    def reserve_address(self):
        """The kernel hands a bound port to nobody else, but lets a node listen on it."""
        holder = self.enter_context(socket.socket())
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        return holder.getsockname()

    def start(self, container, number, overrides):
        (self.root / "data").mkdir(exist_ok=True)
        resolver = str(self.root / "resolv.conf")
        Path(resolver).write_text(f"search store.svc.{self.domain} svc.{self.domain} {self.domain}\n")

        def moved(text):
            text = text.replace("$(MINOMBREPOD)", f"{self.name}-{number}").replace("$$", "$")
            return re.sub(r"(^|=)/(data|auth|redis)\b", rf"\1{self.root}/\2", text.replace(RESOLVER, resolver))

        domain = variables(self.pod["spec"]["containers"][0])["MISUBDOMINIODNS"]
        words = [moved(word) for word in container["command"] + container["args"]]
        words = [word.replace(f"{self.name}-0.{domain}:6000", self.peers[0]) for word in words]
        env = {name: moved(value) for name, value in variables(container).items() if isinstance(value, str)}
        env |= {"PATH": os.environ["PATH"], "RAFTKV_LISTEN": self.peers[number]} | overrides
        with open(self.root / "log", "a") as log:
            process = self.enter_context(subprocess.Popen(words, env=env, stdout=log, stderr=log))
        self.callback(process.kill)
        return process

    def start_nodes(self):
        for volume in self.pod["spec"]["volumes"]:
            if volume["name"] == "auth":
                [item] = volume["secret"]["items"]
                password = secret(self.objects, volume["secret"]["secretName"], item["key"])
                (self.root / "auth").mkdir()
                (self.root / "auth" / item["path"]).write_text(password)
        peers = ",".join(f"{self.name}-{number}={address}" for number, address in enumerate(self.peers))
        local = {"RAFTKV_PEERS": peers, "RAFTKV_HTTP": "", "RAFTKV_SENTINEL_PORT": "0"}
        local["RAFTKV_SENTINEL_REQUIREPASS_FILE"] = ""
        container = self.pod["spec"]["containers"][0]
        ports = [{"RAFTKV_STANDALONE_PORT": str(port)} for _, port in self.clients]
        return [self.start(container, number, local | port) for number, port in enumerate(ports)]

    def ask(self, number, password, line):
        """The whole answer to one command."""
        with socket.create_connection(self.clients[number], 30) as connection:
            login = f'AUTH "{password}"\r\n' if password else "PING\r\n"
            connection.sendall(f"{login}{line}\r\nQUIT\r\n".encode())
            return " ".join(connection.makefile().read().splitlines()[1:-1])

    def await_answer(self, number, password, line, pattern):
        deadline, answer = time.monotonic() + 60, ""
        while time.monotonic() < deadline:
            with contextlib.suppress(OSError):
                answer = self.ask(number, password, line)
            if re.search(pattern, answer):
                return
            time.sleep(0.1)
        raise AssertionError(f"{line}: {answer}\n{(self.root / 'log').read_text()}")


class Applications(unittest.TestCase):
    def test_the_address_and_the_password_reach_a_node_with_the_settings(self):
        settings = "# why\n  timeout\t77\nsave ''\nrename-command KEYS ''"
        master = {"extraFlags": ["--maxmemory-policy allkeys-lru"], "configuration": settings}
        objects = render({"auth": {"password": PASSWORD}, "master": master})
        application = objects["ConfigMap/application"]["data"]
        self.assertEqual(application.pop("podPorts"), "6379 6379 6379 26379")
        self.assertEqual(application, {"secret": "shop-redis", "key": "redis-password", "ports": "6379 6379"})
        pod = nodes_behind(objects, "shop-redis-master", 6379)
        self.assertTrue(admits(objects, pod, {}) and not admits(objects, pod, {}, 6000))
        with Machine(objects, pod) as machine:
            machine.start_nodes()
            machine.await_answer(1, secret(objects, "shop-redis", "redis-password"), "SET a 1", r"^\+OK")
            self.assertIn("NOAUTH", machine.ask(1, None, "GET a"))
            self.assertIn("allkeys-lru", machine.ask(1, PASSWORD, "CONFIG GET maxmemory-policy"))
            self.assertIn("77", machine.ask(1, PASSWORD, "CONFIG GET timeout"))
            for command in "FLUSHDB", "FLUSHALL", "KEYS *":
                self.assertIn("unknown command", machine.ask(1, PASSWORD, command))

    def test_disabled_commands_replace_the_default_ones(self):
        objects = render({"primary": {"disableCommands": ["CONFIG"]}}, "valkey")
        arguments = main_container(objects, "StatefulSet/shop-valkey")["args"]
        self.assertEqual(arguments, ["--appendonly yes", '--rename-command CONFIG ""'])
        self.assertIn("are disabled: CONFIG.\n", objects["ConfigMap/shop-valkey-notes"]["data"]["notes"])

    def test_valkeys_names(self):
        primary = {"service": {"ports": {"valkey": 7000}}, "disableCommands": [], "persistence": {"enabled": False}}
        values = {"primary": primary, "replica": {"service": {"ports": {"valkey": 7001}}}}
        objects = render(values | {"auth": {"existingSecret": "{{ .Release.Name }}-own"}}, "valkey")
        nodes_behind(objects, "shop-valkey-replicas", 7001)
        application = objects["ConfigMap/application"]["data"]
        del application["podPorts"]
        self.assertEqual(application, {"secret": "shop-own", "key": "valkey-password", "ports": "6379 7000"})
        spec = nodes_behind(objects, "shop-valkey-primary", 7000)["spec"]
        password = {"secretName": "shop-own", "items": [{"key": "valkey-password", "path": "password"}]}
        self.assertIn({"name": "auth", "secret": password}, spec["volumes"])
        self.assertIn({"name": "data", "emptyDir": {}}, spec["volumes"])
        self.assertEqual(spec["containers"][0]["args"], ["--appendonly yes"])
        self.assertNotIn("Secret/shop-valkey", objects)

    def test_the_nodes_are_open_only_by_choice(self):
        with self.assertRaisesRegex(RuntimeError, "raftkv.protectedMode=false"):
            render({"auth": {"enabled": False}})
        nodes = variables(main_container(render(OPEN), "StatefulSet/shop-redis"))
        self.assertEqual(nodes["RAFTKV_PROTECTED_MODE"], "off")

    def test_overrides_of_names_and_the_architecture(self):
        for values, name in [({"nameOverride": "jobs"}, "shop-jobs"), ({"fullnameOverride": "jobs"}, "jobs")]:
            objects = render(values | OPEN)
            for suffix in ("master", "primary", "replicas", "headless"):
                pod = nodes_behind(objects, f"{name}-{suffix}", 6379)
            self.assertNotIn("RAFTKV_REQUIREPASS_FILE", variables(pod["spec"]["containers"][0]))
        objects = render({"architecture": "standalone"})
        self.assertNotIn("Service/shop-redis-replicas", objects)
        self.assertEqual(objects["StatefulSet/shop-redis"]["spec"]["replicas"], 3)

    def test_the_headless_service_keeps_the_port_of_redis(self):
        # The guide's dry run merges both lists of ports, and refuses two of one name.
        objects = render({"master": {"service": {"ports": {"redis": 6380}}}})
        nodes_behind(objects, "shop-redis-headless", 6380)

    def test_a_closed_policy_admits_only_clients(self):
        objects = render({"networkPolicy": {"allowExternal": False, "ingressNSMatchLabels": {"team": "a"}}})
        pod = nodes_behind(objects, "shop-redis-master", 6379)
        self.assertFalse(admits(objects, pod, {"app": "shop"}))
        self.assertTrue(admits(objects, pod, {"shop-redis-client": "true"}))
        self.assertTrue(admits(objects, pod, pod["metadata"]["labels"], 6000))
        self.assertNotIn("NetworkPolicy/", " ".join(render({"networkPolicy": {"enabled": False}})))


class Values(unittest.TestCase):
    def test_obeyed_values_reach_valid_objects(self):
        placement = {"nodeSelector": {"disk": "ssd"}, "tolerations": [{"key": "a"}], "schedulerName": "own"}
        master = placement | {
            "resources": {"limits": {"memory": "256Mi"}},
            "persistence": {"size": "2Gi", "storageClass": "slow"},
            "podAntiAffinityPreset": "hard",
            "nodeAffinityPreset": {"type": "hard", "key": "pool", "values": ["a"]},
            "service": {"type": "LoadBalancer", "loadBalancerSourceRanges": ["192.0.2.0/24"]},
        }
        own = {"archive": {"enabled": True}, "prometheus": {"alerts": True, "dashboard": True}}
        shared = {"storageClass": "fast", "imageRegistry": "mirror.example", "redis": {"password": PASSWORD}}
        objects = render({"master": master, "raftkv": own, "image": {"tag": "1"}}, shared=shared)
        manifests.check_valid("redis-chart", objects)
        self.assertEqual(manifests.failures, [])
        spec = pods(objects)["StatefulSet/shop-redis"]["spec"]
        self.assertEqual(spec, spec | placement)
        self.assertEqual(spec["topologySpreadConstraints"][0]["minDomains"], 3)
        self.assertIn("requiredDuringSchedulingIgnoredDuringExecution", spec["affinity"]["nodeAffinity"])
        self.assertEqual(spec["containers"][0]["image"], "mirror.example/raftkv-redis:1")
        self.assertEqual(spec["containers"][0]["resources"], {"requests": {}, "limits": {"memory": "256Mi"}})
        [claim] = objects["StatefulSet/shop-redis"]["spec"]["volumeClaimTemplates"]
        self.assertEqual(claim["spec"]["storageClassName"], "fast")
        self.assertEqual(claim["spec"]["resources"]["requests"]["storage"], "2Gi")
        self.assertEqual(secret(objects, "shop-redis", "redis-password"), PASSWORD)
        exposed = [name for name, it in objects.items() if it.get("spec", {}).get("loadBalancerSourceRanges")]
        self.assertEqual(exposed, ["Service/shop-redis-master"])
        self.assertIn("raftkv.json", objects["ConfigMap/shop-redis-dashboard"]["data"])
        self.assertIn("Deployment/shop-redis-archive", objects)

    def test_a_node_always_has_a_limit_of_memory(self):
        requests = {"resources": {"requests": {"memory": "2Gi"}}}
        for master, limit in [({}, "1Gi"), ({"resourcesPreset": "large"}, "3072Mi"), (requests, "2049Mi")]:
            container = main_container(render({"master": master}), "StatefulSet/shop-redis")
            self.assertEqual(container["resources"]["limits"], {"memory": limit})

    def test_maxmemory_fits_or_is_lowered(self):
        for values, limit in [
            ({"commonConfiguration": "maxmemory 4gb\nmaxmemory-policy allkeys-lru"}, "5061Mi"),
            ({"commonConfiguration": "maxmemory 4gb", "master": {"extraFlags": ["--maxmemory", "2G"]}}, "2541Mi"),
            ({"primary": {"configuration": 'MAXMEMORY "2147483648"', "resources": {"limits": {"cpu": 1}}}}, "2541Mi"),
            ({"commonConfiguration": "maxmemory 816mb"}, "1Gi"),
        ]:
            objects = render(values)
            self.assertEqual(main_container(objects, "StatefulSet/shop-redis")["resources"]["limits"]["memory"], limit)
            self.assertNotIn("maxmemory", notes_of(objects))
        values = OPEN | {"commonConfiguration": "maxmemory 1gb"}
        objects = render(values | {"master": {"resources": {"limits": {"memory": "256Mi"}}}})
        self.assertIn("WARNING: maxmemory is lowered to 192mb", notes_of(objects))
        with Machine(objects, nodes_behind(objects, "shop-redis-master", 6379)) as machine:
            machine.start_nodes()
            machine.await_answer(0, None, "INFO memory", f"maxmemory:{192 << 20} ")

    def test_no_missing_context_makes_a_pod_root(self):
        off = {"enabled": False}
        common = {"takeover": {"claim": OLD_CLAIM, "check": True}, "metrics": {"enabled": True}}
        for values, user in [
            ({"master": {"podSecurityContext": off}}, 1001),
            ({"primary": {"containerSecurityContext": off}}, 1001),
            ({"master": {"podSecurityContext": off, "containerSecurityContext": off}}, 1001),
            ({"master": {"podSecurityContext": off, "containerSecurityContext": {"runAsUser": 2000}}}, 2000),
            ({"raftkv": {"podSecurityContext": off, "securityContext": off}}, 1001),
        ]:
            found = pods(render(values | common))
            self.assertEqual(len(found), 4)
            for name, pod in found.items():
                context = pod["spec"]["securityContext"] | pod["spec"]["containers"][0]["securityContext"]
                self.assertEqual((context["runAsUser"], context["runAsNonRoot"]), (user, True), (name, values))
        openshift = {"compatibility": {"openshift": {"adaptSecurityContext": "force"}}}
        objects = render({"master": {"podSecurityContext": off}} | common, shared=openshift)
        self.assertNotIn("runAsUser", json.dumps(objects))

    def test_volume_permissions_reach_the_nodes_and_the_job(self):
        objects = render({"volumePermissions": {"enabled": True}, "takeover": {"claim": OLD_CLAIM}})
        for name in "StatefulSet/shop-redis", "Job/shop-redis-takeover":
            [container] = pods(objects)[name]["spec"]["initContainers"]
            self.assertEqual(container["command"], ["chown", "-R", "1001:1001", "/data"])

    def test_a_new_cache_has_one_node_and_a_larger_one_a_warning(self):
        cache = {"master": {"persistence": {"enabled": False}}}
        running = existing("StatefulSet", "shop-redis", spec={"replicas": 3})
        for values, cluster, size in [(cache, [], 1), (cache, [running], 3), (cache | {"raftkv": {"replicas": 3}}, [], 3)]:
            objects = render(values, cluster=cluster)
            self.assertEqual(objects["StatefulSet/shop-redis"]["spec"]["replicas"], size)
            self.assertEqual(variables(main_container(objects, "StatefulSet/shop-redis"))["RAFTKV_REPLICAS"], str(size))
            self.assertEqual("srvraft recover" in notes_of(objects), size > 1)

    def test_by_default_no_node_is_kept_from_the_machine_of_its_volume(self):
        own = {"weight": 1, "podAffinityTerm": {"topologyKey": "rack"}}
        preferred = "preferredDuringSchedulingIgnoredDuringExecution"
        objects = render({"master": {"affinity": {"podAntiAffinity": {preferred: [own]}}}})
        pod = pods(objects)["StatefulSet/shop-redis"]
        self.assertNotRegex(json.dumps(pod), "DoNotSchedule|requiredDuring")
        given, apart = pod["spec"]["affinity"]["podAntiAffinity"][preferred]
        self.assertEqual((given, apart["podAffinityTerm"]["topologyKey"]), (own, "kubernetes.io/hostname"))
        self.assertTrue(manifests.selects(apart["podAffinityTerm"]["labelSelector"]["matchLabels"], pod))

    def test_prometheus_finds_an_exporter_that_reaches_the_nodes(self):
        rule = {"alert": "Down", "expr": 'redis_up{service="{{ template "common.names.fullname" . }}-metrics"} == 0'}
        metrics = {"enabled": True, "prometheusRule": {"enabled": True, "rules": [rule]}}
        metrics["serviceMonitor"] = {"enabled": True, "namespace": "monitoring", "additionalLabels": {"release": "p"}}
        objects = render({"metrics": metrics, "networkPolicy": {"allowExternal": False}, "auth": {"password": PASSWORD}})
        monitor, rules = objects.pop("ServiceMonitor/shop-redis"), objects.pop("PrometheusRule/shop-redis")
        manifests.check_valid("redis-chart", objects)
        self.assertEqual(manifests.failures, [])
        self.assertNotIn("no effect", notes_of(objects))
        self.assertEqual(rules["spec"]["groups"][0]["rules"][0]["expr"], 'redis_up{service="shop-redis-metrics"} == 0')
        self.assertEqual((monitor["metadata"]["namespace"], monitor["metadata"]["labels"]["release"]), ("monitoring", "p"))
        service, exporter = objects["Service/shop-redis-metrics"], pods(objects)["Deployment/shop-redis-metrics"]
        self.assertTrue(manifests.selects(monitor["spec"]["selector"]["matchLabels"], service))
        self.assertEqual(monitor["spec"]["endpoints"][0]["port"], service["spec"]["ports"][0]["name"])
        self.assertTrue(manifests.selects(service["spec"]["selector"], exporter) and admits(objects, exporter, {}, 9121))
        settings = variables(exporter["spec"]["containers"][0])
        host, port = settings["REDIS_ADDR"].removeprefix("redis://").split(":")
        self.assertTrue(admits(objects, nodes_behind(objects, host, int(port)), exporter["metadata"]["labels"]))
        self.assertEqual(secret(objects, **settings["REDIS_PASSWORD"]["secretKeyRef"]), PASSWORD)
        policy = objects["NetworkPolicy/shop-redis-metrics"]["spec"]
        self.assertEqual((policy["policyTypes"], policy["egress"]), (["Ingress", "Egress"], [{}]))

    def test_the_exporter_has_a_tag_that_its_repository_has(self):
        for image, expected in [
            ({}, "oliver006/redis_exporter:v1.76.0"),
            ({"tag": "1.55.0-debian-11-r2"}, "oliver006/redis_exporter:v1.55.0"),
            ({"repository": "bitnamilegacy/redis-exporter", "tag": "1.55.0"}, "bitnamilegacy/redis-exporter:1.55.0"),
        ]:
            objects = render({"metrics": {"enabled": True, "image": image}})
            self.assertEqual(main_container(objects, "Deployment/shop-redis-metrics")["image"], f"docker.io/{expected}")

    def test_the_notes_name_values_without_effect(self):
        replica = {"replicaCount": 1, "disableCommands": ["FLUSHDB", "FLUSHALL"]}
        notes = notes_of(render({"replica": replica, "sysctl": {"enabled": True}}))
        self.assertIn("nodes: replica.disableCommands, replica.replicaCount, sysctl.enabled.\n", notes)
        self.assertIn("there is no password", notes)
        notes = notes_of(render({}, cluster=[]))
        self.assertNotRegex(notes, "no effect|WARNING|member level")
        self.assertIn("sync every write", notes)
        self.assertNotIn("sync every write", notes_of(render({"commonConfiguration": "appendfsync everysec"})))

    def test_what_protects_data_or_access_is_not_ignored(self):
        refused = {
            "tls.enabled": True,
            "sentinel.enabled": True,
            "auth.acl.enabled": True,
            "auth.usePasswordFileFromSecret": False,
            "auth.unheardOf": "x",
            "existingConfigmap": "own",
            "networkPolicy.allowExternalEgress": False,
            "primary.persistence.existingClaim": "own",
            "master.persistence.annotations.backup": "daily",
            "master.sidecars": [{"name": "backup"}],
            "master.extraEnvVars": [{"name": "REDIS_PASSWORD", "value": "x"}],
            "replica.service.type": "LoadBalancer",
            "replica.disableCommands": ["FLUSHDB", "KEYS"],
            "takeover.claims": OLD_CLAIM,
            "commonLabels.app": "shop",
            "primary.podLabels.app": "redis",
            "raftkv.podLabels.app": "redis",
            "master.containerPorts.redis": 6380,
            "master.dnsPolicy": "Default",
            "replica.externalPrimary.enabled": True,
            "serviceBindings.enabled": True,
        }
        values = {}
        for path, value in refused.items():
            *sections, last = path.split(".")
            section = values
            for name in sections:
                section = section.setdefault(name, {})
            section[last] = value
        values["takeover"] |= SKIP["takeover"]
        with self.assertRaises(RuntimeError) as failure:
            render(values)
        self.assertEqual(set(re.findall(r"(\S+) is refused", str(failure.exception))), set(refused))
        for values, advice in [
            ({"commonConfiguration": "DIR /elsewhere"}, "the setting DIR"),
            ({"master": {"extraFlags": ["--requirepass", "x"]}}, "the setting requirepass"),
            ({"commonConfiguration": "loadmodule /m/rejson.so\nloadmodule /m/redisbloom.so"}, "the setting loadmodule"),
            ({"commonConfiguration": 'rename-command CONFIG "other"'}, "can only disable"),
            ({"commonConfiguration": "logfile /opt/bitnami/redis/logs/redis.log"}, "the setting logfile"),
            ({"master": {"resources": {"limits": {"memory": "64Mi"}}}}, "needs 96Mi"),
            ({"master": {"extraVolumeMounts": [{"name": "redis-data", "mountPath": "/b"}]}}, "redis-data is not in"),
            ({"image": {"repository": "bitnamilegacy/redis"}}, "is not raftkv"),
            ({"raftkv": {"clusterSecret": {"enable": True}}}, "raftkv.clusterSecret.enable is no value"),
        ]:
            with self.assertRaisesRegex(RuntimeError, advice):
                render(values)

    def test_the_package_has_the_version_and_the_templates_of_raftkvs_chart(self):
        ours, theirs = (yaml.safe_load((it / "Chart.yaml").read_text()) for it in (CHART, chart.CHART))
        self.assertEqual((ours["version"], ours["appVersion"]), (theirs["version"], theirs["appVersion"]))
        with tempfile.TemporaryDirectory() as directory:
            subprocess.run(["helm", "package", CHART, "--destination", directory], check=True, capture_output=True)
            [package] = Path(directory).iterdir()
            self.assertIn("StatefulSet", [thing["kind"] for thing in chart.template(package, SKIP)])


class Takeover(unittest.TestCase):
    CLAIM = existing("PersistentVolumeClaim", OLD_CLAIM)
    SECRET = existing("Secret", "shop-redis", data={"redis-password": base64.b64encode(PASSWORD.encode()).decode()})

    def test_no_upgrade_starts_beside_old_data_unasked(self):
        take = {"takeover": {"claim": OLD_CLAIM}}
        mount = {"volumes": [{"persistentVolumeClaim": {"claimName": OLD_CLAIM}}]}
        redis = existing("Pod", "shop-redis-master-0", spec=mount, status={"phase": "Running"})
        earlier = existing("PersistentVolumeClaim", "data-shop-redis-2")
        for values, cluster, advice in [
            ({}, [self.CLAIM], f"start empty beside Redis's data in {OLD_CLAIM}.*redis.takeover.claim"),
            ({"nameOverride": "other"}, [self.CLAIM], "start empty"),
            ({"takeover": {}}, None, "does not see the cluster.*redis.takeover.claim.*redis.takeover.skip"),
            (take, [self.CLAIM, redis], "the pod shop-redis-master-0 still uses"),
            (take, [self.CLAIM, earlier], "the data of an earlier cluster"),
            (take, [], "there is no claim"),
            ({}, [self.CLAIM, earlier], "both Redis .* and an earlier cluster"),
            (take | {"master": {"persistence": {"enabled": False}}}, [self.CLAIM], "needs persistence"),
        ]:
            with self.assertRaisesRegex(RuntimeError, advice):
                render(values, cluster=cluster)
        nodes = existing("StatefulSet", "shop-redis", spec={"replicas": 3})
        for values, cluster in [({"takeover": {"skip": True}}, [self.CLAIM]), (take, [self.CLAIM, nodes])]:
            self.assertNotIn("Job/shop-redis-takeover", render(values, cluster=cluster))

    def test_pods_without_their_statefulset_are_no_new_cluster(self):
        claims = [self.CLAIM, *(existing("PersistentVolumeClaim", f"data-shop-redis-{number}") for number in range(3))]
        pod = existing("Pod", "shop-redis-1")
        for values in {}, {"takeover": {"claim": OLD_CLAIM}}:
            objects = render(values, cluster=[*claims, pod])
            self.assertNotIn("Job/shop-redis-takeover", objects)
            self.assertEqual(objects["StatefulSet/shop-redis"]["spec"]["replicas"], 3)
        pod["metadata"]["deletionTimestamp"] = "2027-01-31T00:00:00Z"
        with self.assertRaisesRegex(RuntimeError, "an earlier cluster"):
            render({}, cluster=[*claims, pod])

    def test_the_check_finds_a_setting_that_stops_a_node(self):
        for setting, status in [("maxmemory-policy allkeys-lru", 0), ("maxmemory-policy none-such", 1)]:
            objects = render({"commonConfiguration": setting, "takeover": {"check": True}})
            with Machine(objects, nodes_behind(objects, "shop-redis-master", 6379)) as machine:
                self.assertEqual(machine.start(main_container(objects, "Pod/shop-redis-check"), 0, {}).wait(60), status)
                self.assertEqual("none-such" in (machine.root / "log").read_text(), status == 1)

    def test_the_check_has_the_password_of_redis(self):
        objects = render({"commonConfiguration": "user default off", "takeover": {"check": True}}, cluster=[self.SECRET])
        check = main_container(objects, "Pod/shop-redis-check")
        source = variables(check)["RAFTKV_REQUIREPASS"]["secretKeyRef"]
        self.assertTrue(source.pop("optional"), "a Redis without a password has no Secret")
        with Machine(objects, nodes_behind(objects, "shop-redis-master", 6379)) as machine:
            self.assertEqual(machine.start(check, 0, {"RAFTKV_REQUIREPASS": secret(objects, **source)}).wait(60), 1)
            self.assertIn("lack the password of requirepass", (machine.root / "log").read_text())

    def test_the_check_finds_a_wrong_cluster_domain(self):
        for values, status in [({}, 1), ({"clusterDomain": "k8s.example"}, 0)]:
            objects = render(values | {"takeover": {"check": True}})
            with Machine(objects, nodes_behind(objects, "shop-redis-master", 6379)) as machine:
                machine.domain = "k8s.example"
                self.assertEqual(machine.start(main_container(objects, "Pod/shop-redis-check"), 0, {}).wait(60), status)
                self.assertEqual("set clusterDomain to k8s.example" in (machine.root / "log").read_text(), status == 1)

    def test_no_swap_deletes_the_claim_of_redis_or_makes_the_nodes_a_hook(self):
        for values, advice in [
            ({"master": {"kind": "Deployment"}}, "would delete the claim"),
            ({"commonAnnotations": {"helm.sh/hook": "pre-install"}}, "helm.sh/hook in commonAnnotations"),
        ]:
            self.assertIn("StatefulSet/shop-redis", render(values))
            for takeover, cluster in [({"claim": OLD_CLAIM, "check": True}, None), ({"skip": True}, [self.CLAIM])]:
                with self.assertRaisesRegex(RuntimeError, advice):
                    render(values | {"takeover": takeover}, cluster=cluster)
        claim = existing("PersistentVolumeClaim", "redis-data-shop-redis-master")
        take = {"takeover": {"claim": claim["metadata"]["name"]}}
        with self.assertRaisesRegex(RuntimeError, "kubectl annotate pvc redis-data-shop-redis-master "):
            render(take, cluster=[claim])
        claim["metadata"]["annotations"]["helm.sh/resource-policy"] = "keep"
        self.assertIn("Job/shop-redis-takeover", render(take, cluster=[claim]))

    def test_the_job_comes_first_and_has_the_labels_of_the_check_and_no_sidecar(self):
        wave = "argocd.argoproj.io/sync-wave"
        values = {"commonLabels": {"team": "a"}, "commonAnnotations": {wave: "-5"}}
        objects = render(values | {"takeover": {"claim": OLD_CLAIM, "check": True}})
        for name in "Job/shop-redis-takeover", "PersistentVolumeClaim/data-shop-redis-0":
            self.assertEqual(objects[name]["metadata"]["annotations"][wave], "-6")
        for name in "Job/shop-redis-takeover", "Pod/shop-redis-check":
            pod = pods(objects)[name]
            self.assertTrue(manifests.selects({"team": "a", "sidecar.istio.io/inject": "false"}, pod), name)
            self.assertEqual(pod["metadata"]["annotations"]["linkerd.io/inject"], "disabled")

    def test_the_check_reads_a_copy_that_may_end_in_the_middle_of_a_write(self):
        values = {"commonConfiguration": "appendonly yes\naof-load-truncated no"}
        objects = render(values | {"takeover": {"check": True, "claim": OLD_CLAIM}})
        with Machine(objects, nodes_behind(objects, "shop-redis-master", 6379)) as machine:
            (machine.root / "redis").mkdir()
            (machine.root / "redis/appendonly.aof").write_bytes(SET_COMMAND + SET_COMMAND[:9])
            status = machine.start(main_container(objects, "Pod/shop-redis-check"), 0, {}).wait(60)
            log = (machine.root / "log").read_text()
            self.assertTrue(status == 0 and "data/copy/appendonly.aof" in log, log)

    def test_the_check_writes_to_no_claim(self):
        objects = render({"takeover": {"check": True, "claim": OLD_CLAIM}, "auth": {"existingSecret": "own"}})
        manifests.check_valid("redis-chart", objects)
        self.assertEqual(manifests.failures, [])
        claims = [it.get("persistentVolumeClaim") for it in objects["Pod/shop-redis-check"]["spec"]["volumes"]]
        self.assertEqual(list(filter(None, claims)), [{"claimName": OLD_CLAIM, "readOnly": True}])

    def test_without_hooks_no_node_starts_before_the_job_and_no_job_before_redis_has_stopped(self):
        objects = render({"takeover": {"claim": OLD_CLAIM}})
        self.assertEqual(objects["StatefulSet/shop-redis"]["spec"]["replicas"], 0)
        self.assertNotIn("helm.sh/hook", json.dumps(objects), "Argo CD would replace the claim at each sync")
        claim = objects["PersistentVolumeClaim/data-shop-redis-0"]
        self.assertIn("Prune=false", claim["metadata"]["annotations"]["argocd.argoproj.io/sync-options"])
        job = main_container(objects, "Job/shop-redis-takeover")
        self.assertEqual(variables(job)["STOPPED_ADDRESS"], "shop-redis-master:6379")
        with Machine(objects, nodes_behind(objects, "shop-redis-master", 6379)) as machine:
            (machine.root / "redis").mkdir()
            (machine.root / "redis/appendonly.aof").write_bytes(SET_COMMAND)
            with socket.create_server(("127.0.0.1", 0)) as redis:
                address = {"STOPPED_ADDRESS": f"127.0.0.1:{redis.getsockname()[1]}"}
                self.assertEqual(machine.start(job, 0, address).wait(60), 1)
            self.assertIn("still answers", (machine.root / "log").read_text())
            self.assertEqual(machine.start(job, 0, address).wait(60), 0, (machine.root / "log").read_text())

    def test_three_nodes_get_the_data_and_the_password(self):
        objects = render({"takeover": {"claim": OLD_CLAIM}}, cluster=[self.CLAIM, self.SECRET])
        manifests.check_valid("redis-chart", objects)
        self.assertEqual(manifests.failures, [])
        job = main_container(objects, "Job/shop-redis-takeover")
        with Machine(objects, nodes_behind(objects, "shop-redis-master", 6379)) as machine:
            files = machine.root / "redis/appendonlydir"
            files.mkdir(parents=True)
            self.assertEqual(machine.start(job, 0, {}).wait(60), 1, "the claim is empty")
            (files / "appendonly.aof.manifest").write_text("file appendonly.aof.1.incr.aof seq 1 type i\n")
            log = files / "appendonly.aof.1.incr.aof"
            log.write_bytes(SET_COMMAND)
            self.assertEqual(machine.start(job, 0, {}).wait(60), 0, (machine.root / "log").read_text())
            log.write_bytes(log.read_bytes() * 2)
            self.assertEqual(machine.start(job, 0, {}).wait(60), 1, "Redis has written since")

            first, *_ = machine.start_nodes()
            machine.await_answer(2, PASSWORD, "RAFT MEMBERS", "(voter.*){3}")
            first.kill()
            machine.await_answer(2, PASSWORD, "GET colour", "blue")
            self.assertIn("NOAUTH", machine.ask(2, None, "GET colour"))


if __name__ == "__main__":
    os.environ["PATH"] = f"{Path(sys.argv.pop(1)).resolve()}:{os.environ['PATH']}"
    unittest.main()
