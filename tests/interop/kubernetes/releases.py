"""What the chart promises to its users, as far as `helm template` shows it. manifests.py runs these tests.

api_server.rs has the cases in which the chart looks at a cluster.
"""

import json
import math
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

import chart
import yaml

PRODUCTION = chart.OTHERS["production values"]
EXPOSED = chart.OTHERS["a balancer, an account and a volume"]
# With these values, the chart renders every object and every container.
ALL = chart.EVERYTHING | {"auth": {"password": "given"}, "archive": {"enabled": True}, "startFrom": {"file": "x"}}
# The defaults of 0.4.0. After `helm upgrade --reuse-values`, they take the place of values.yaml.
DEFAULTS_OF_0_4 = """
replicas: null
image: {server: "localhost:5001/servidor:latest", client: "localhost:5001/cliente:latest", pullPolicy: Always,
        pullSecrets: []}
resources: {requests: {cpu: 50m, memory: 576Mi}, limits: {memory: 1Gi}}
storage: {size: 1Gi, className: "", ephemeral: false}
protectQueues: []
env: []
tls: {enabled: false, certManager: false, optional: false}
clusterSecret: {enabled: false, generate: true}
networkPolicy: true
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
leader: true
client: false
prometheus: {podMonitor: false, login: false, alerts: false, dashboard: false, namespace: monitoring, labels: {}}
backup: {enabled: false, schedule: "0 3 * * *", keep: 7, size: 10Gi, className: "", upload: {}}
startFrom: {claim: raft-backups, file: ""}
"""


def render(values, directory=chart.CHART):
    """The objects of a release whose name is not `raft`, by kind and name."""
    done = chart.helm(values, "template", "shop", directory, "--namespace", "store")
    if done.returncode != 0:
        raise RuntimeError(done.stderr)
    things = [thing for thing in chart.documents(done.stdout) if thing]
    objects = {f"{thing['kind']}/{thing['metadata']['name']}": thing for thing in things}
    assert len(objects) == len(things), "two objects have one name"
    return objects


def pods(objects):
    found = {}
    for name, thing in objects.items():
        spec = thing.get("spec", {})
        pod = thing if thing["kind"] == "Pod" else spec.get("jobTemplate", {}).get("spec", spec).get("template")
        if pod:
            found[name] = pod
    return found


def containers(pod):
    return pod["spec"].get("initContainers", []) + pod["spec"]["containers"]


def variables(container):
    return {variable["name"]: variable.get("value", variable.get("valueFrom")) for variable in container["env"]}


def main_container(objects, name):
    return pods(objects)[name]["spec"]["containers"][0]


class Production(unittest.TestCase):
    def test_every_pod_has_the_password_and_restarts_without_the_registry(self):
        objects = render(PRODUCTION)
        password = {"secretKeyRef": {"name": "raft-auth", "key": "redis-password"}}
        nodes = variables(main_container(objects, "StatefulSet/raft"))
        self.assertEqual(nodes["RAFTKV_REQUIREPASS_FILE"], "/auth/password")
        self.assertIn("RAFTKV_CLUSTER_SECRET_FILE", nodes)
        for name in ("Deployment/raft-leader", "Deployment/raft-archive"):
            self.assertEqual(variables(main_container(objects, name))["RAFTKV_PASSWORD"], password)
            self.assertNotIn("raft-user", json.dumps(objects[name]), "that user has another password")
        for pod in pods(objects).values():
            self.assertEqual(containers(pod)[0]["imagePullPolicy"], "IfNotPresent")
        self.assertEqual(pods(objects)["StatefulSet/raft"]["spec"]["topologySpreadConstraints"][0]["minDomains"], 3)

    def test_every_lasting_pod_follows_a_changed_password(self):
        auth = {"existingSecret": "login", "existingSecretPasswordKey": "word", "sentinel": True}
        objects = render(PRODUCTION | {"auth": auth})
        volume = {"name": "auth", "secret": {"secretName": "login", "items": [{"key": "word", "path": "password"}]}}
        for name, pod in pods(objects).items():
            [container] = containers(pod)
            self.assertIn(volume, pod["spec"]["volumes"])
            self.assertIn({"name": "auth", "mountPath": "/auth", "readOnly": True}, container["volumeMounts"])
            if name == "StatefulSet/raft":
                self.assertNotIn("secretKeyRef", json.dumps(container))
                continue
            *shell, script = container["livenessProbe"]["exec"]["command"]
            for present in ("a $b\\*", "with a newline\n"):
                with tempfile.NamedTemporaryFile("w") as file:
                    print(present, end="", file=file, flush=True)
                    for password, status in [(present, 0), ("earlier", 1)]:
                        command = [*shell, script.replace("/auth/password", file.name)]
                        env = {"RAFTKV_PASSWORD": password}
                        done = subprocess.run(command, env=env, capture_output=True, check=False)
                        self.assertEqual(done.returncode, status)

    def test_a_rendering_without_a_cluster_changes_no_secret(self):
        objects = render(PRODUCTION)
        self.assertEqual(objects, render(PRODUCTION))
        self.assertEqual([name for name in objects if name.startswith("Secret/")], [])

    def test_the_default_volume_holds_a_full_store(self):
        [claim] = render({})["StatefulSet/raft"]["spec"]["volumeClaimTemplates"]
        mebibytes = int(claim["spec"]["resources"]["requests"]["storage"].removesuffix("Gi")) * 1024
        self.assertGreater(mebibytes, 3 * 816 + 410)  # docs/guides/sizing.md

    def test_a_running_cluster_can_get_a_secret(self):
        objects = render({"clusterSecret": {"enabled": True, "optional": True}})
        self.assertEqual(variables(main_container(objects, "StatefulSet/raft"))["RAFTKV_CLUSTER_SECRET_OPTIONAL"], "on")


class Defaults(unittest.TestCase):
    def test_the_nodes_have_a_password_and_are_open_only_by_choice(self):
        def nodes(values):
            found = variables(main_container(render(values), "StatefulSet/raft"))
            return found.get("RAFTKV_REQUIREPASS_FILE"), found.get("RAFTKV_PROTECTED_MODE")

        self.assertEqual(nodes({}), ("/auth/password", None))
        self.assertEqual(nodes({"auth": {"enabled": False}}), (None, None))
        self.assertEqual(nodes(chart.OTHERS["open to all"]), (None, "off"))


class Archive(unittest.TestCase):
    def test_the_claim_outlives_the_release_and_has_a_directory_for_each_cluster(self):
        objects = render({"archive": {"enabled": True, "directory": "2"}})
        annotations = objects["PersistentVolumeClaim/raft-archive"]["metadata"]["annotations"]
        self.assertEqual(annotations["helm.sh/resource-policy"], "keep")
        container = main_container(objects, "Deployment/raft-archive")
        self.assertEqual(container["command"][:4], ["cltraft", "archive", "/archives/2", "--keep-for=168h"])
        self.assertIn({"name": "archives", "mountPath": "/archives/2", "subPath": "2"}, container["volumeMounts"])

    def test_s3_needs_a_secret_and_no_claim(self):
        objects = render({"archive": {"enabled": True, "s3": chart.S3}})
        self.assertNotIn("PersistentVolumeClaim/raft-archive", objects)
        container = main_container(objects, "Deployment/raft-archive")
        self.assertIn(chart.S3["url"], container["command"])
        self.assertIn({"secretRef": {"name": "s3"}}, container["envFrom"])
        self.assertEqual(variables(container)["AWS_ENDPOINT_URL"], chart.S3["endpoint"])
        with self.assertRaisesRegex(RuntimeError, "needs archive.s3.existingSecret"):
            render({"archive": {"enabled": True, "s3": {"url": "s3://bucket"}}})

    def test_s3_with_a_role_a_proxy_and_a_size(self):
        s3 = {"url": "s3://bucket", "serviceAccountName": "backups", "proxy": "http://proxy.example:3128"}
        objects = render({"archive": {"enabled": True, "maxSize": "2Gi", "s3": s3}})
        self.assertEqual(pods(objects)["Deployment/raft-archive"]["spec"]["serviceAccountName"], "backups")
        container = main_container(objects, "Deployment/raft-archive")
        self.assertIn("--max-size=2048MiB", container["command"])
        self.assertEqual(variables(container)["HTTPS_PROXY"], s3["proxy"])

    def test_the_pod_is_ready_while_the_archive_advances(self):
        container = main_container(render({"archive": {"enabled": True}}), "Deployment/raft-archive")
        self.assertEqual(container["readinessProbe"]["httpGet"], {"path": "/readyz", "port": "probes"})
        (port,) = container["ports"]
        self.assertEqual(port["name"], "probes")
        self.assertIn(f"--listen=0.0.0.0:{port['containerPort']}", container["command"])

    def test_s3_with_a_private_ca(self):
        objects = render({"archive": {"enabled": True, "s3": chart.S3 | {"existingCaSecret": "ca"}}})
        container = main_container(objects, "Deployment/raft-archive")
        self.assertEqual(variables(container)["AWS_CA_BUNDLE"], "/s3-ca/ca.crt")
        self.assertIn({"name": "s3-ca", "mountPath": "/s3-ca", "readOnly": True}, container["volumeMounts"])
        self.assertEqual(pods(objects)["Deployment/raft-archive"]["spec"]["volumes"][-1]["secret"]["secretName"], "ca")

    def test_the_pod_has_memory_for_a_restore(self):
        for nodes, archive in [("1.5Gi", "3200Mi"), ("2G", "3942Mi"), (2**30, "2176Mi")]:
            objects = render({"archive": {"enabled": True}, "resources": {"limits": {"memory": nodes}}})
            container = main_container(objects, "Deployment/raft-archive")
            self.assertEqual(container["resources"]["limits"]["memory"], archive)


class SharedValues(unittest.TestCase):
    def test_another_name_and_domain_reach_every_object(self):
        objects = render(ALL | {"fullnameOverride": "zeta", "clusterDomain": "corp.example"})
        for name, pod in pods(objects).items():
            for container in containers(pod):
                if container["command"][0] == "cltraft":
                    container["env"].remove({"name": "RAFTKV_PREFIX", "value": "zeta"})
                    self.assertNotIn("RAFTKV_PREFIX", variables(container), name)
        hosts = main_container(objects, "StatefulSet/zeta")["env"].pop()
        self.assertEqual(hosts["name"], "RAFTKV_HTTP_HOSTS")
        self.assertLess({"zeta-clients.store", "zeta-leader.store.svc.corp.example"}, set(hosts["value"].split(",")))
        self.assertNotIn("raft-backup", json.dumps(objects["PrometheusRule/zeta"]))
        # These two are only renamed. Their texts are for people.
        default = render(ALL)
        for name in ("PrometheusRule/{}", "ConfigMap/{}-dashboard"):
            self.assertTrue(objects.pop(name.format("zeta")) and default.pop(name.format("raft")))
        text = json.dumps(objects)
        self.assertEqual(re.findall(r'\braft\b[\w-]*|"rep"|"cliente?"|cluster\.local', text), ['"cliente"'])
        for new, old in [('"app": "zeta-demo"', '"app": "cliente"'), ("zeta-demo", "client"), ("zeta-node", "rep")]:
            text = text.replace(new, old)
        self.assertEqual(json.loads(text.replace("zeta", "raft").replace("corp.example", "cluster.local")), default)

    def test_alerts_watch_their_own_cluster(self):
        [group] = render(ALL | {"fullnameOverride": "zeta"})["PrometheusRule/zeta"]["spec"]["groups"]
        rules = {rule["alert"]: rule["expr"] for rule in group["rules"]}
        self.assertEqual(rules["RaftkvGone"], 'absent(raftkv_build_info{namespace="store", pod=~"zeta-[0-9]+"})')
        self.assertEqual(re.findall(r'"(.*?)"', rules["RaftkvArchiveMissing"]), ["zeta-archive", "zeta-[0-9]+"])

    def test_the_users_http_hosts_do_not_hide_renamed_services(self):
        def hosts(given):
            objects = render({"fullnameOverride": "zeta", "env": [{"name": "RAFTKV_HTTP_HOSTS"} | given]})
            [found] = [one for one in main_container(objects, "StatefulSet/zeta")["env"] if "HOSTS" in one["name"]]
            return found.get("value")

        self.assertRegex(hosts({"value": "kv.example"}), r"^kv\.example,zeta-clients\.store,")
        self.assertEqual(hosts({"value": "*"}), "*")
        self.assertIsNone(hosts({"valueFrom": {"configMapKeyRef": {"name": "hosts", "key": "all"}}}))

    def test_the_global_registry_moves_only_default_images(self):
        values = ALL | {"global": {"imageRegistry": "mirror.example/a", "imagePullSecrets": ["a", {"name": "b"}]}}
        for given, server in [({}, "mirror.example/a/servidor:latest"), ({"server": "own/server:1"}, "own/server:1")]:
            found = pods(render(values | {"image": given | {"pullSecrets": [{"name": "b"}]}})).values()
            images = {container["image"] for pod in found for container in containers(pod)}
            self.assertEqual(images, {server, "mirror.example/a/cliente:latest"})
            for pod in found:
                self.assertEqual(pod["spec"]["imagePullSecrets"], [{"name": "b"}, {"name": "a"}])

    def test_a_tag_reaches_every_image(self):
        for server, tag in [("own:5000/server", "1.2"), ("own:5000/server:old", 20270131)]:
            values = {"image": {"server": server, "tag": tag}, "global": {"imageRegistry": "mirror.example"}}
            found = pods(render(ALL | values)).values()
            images = {container["image"] for pod in found for container in containers(pod)}
            self.assertEqual(images, {f"own:5000/server:{tag}", f"mirror.example/cliente:{tag}"})
        with self.assertRaisesRegex(RuntimeError, "would override image.tag"):
            render({"image": {"server": "server@sha256:00", "tag": "1"}})

    def test_service_values_change_only_the_service_for_clients(self):
        objects, default = render({"service": EXPOSED["service"] | {"port": 6380}}), render({})
        self.assertEqual([name for name in objects if objects[name] != default[name]], ["Service/raft-clients"])
        service = objects["Service/raft-clients"]
        self.assertEqual(service["spec"], service["spec"] | chart.BALANCER)
        self.assertEqual(service["metadata"]["labels"], {"app": "rep", "team": "a"})
        self.assertEqual(service["metadata"]["annotations"], {"internal": "true"})
        [redis] = [port for port in service["spec"]["ports"] if port["targetPort"] == "redis"]
        self.assertEqual((redis["port"], redis["nodePort"]), (6380, 30379))
        with self.assertRaisesRegex(RuntimeError, "set another service.port"):
            render({"service": {"port": 6000}})

    def test_a_service_has_no_fields_of_another_type(self):
        inside = render({"service": EXPOSED["service"] | {"type": "ClusterIP"}})
        self.assertEqual(inside["Service/raft-clients"]["spec"], render({})["Service/raft-clients"]["spec"])

    def test_any_account_of_the_nodes_may_read_their_scale(self):
        for create, given, name in [(True, "own", "own"), (False, "own", "own"), (False, "", "default")]:
            objects = render({"serviceAccount": {"create": create, "name": given}})
            self.assertEqual(f"ServiceAccount/{name}" in objects, create)
            self.assertEqual(pods(objects)["StatefulSet/raft"]["spec"]["serviceAccountName"], name)
            self.assertEqual(objects["RoleBinding/raft"]["subjects"][0]["name"], name)
        self.assertEqual(render(EXPOSED)["ServiceAccount/store"]["metadata"]["annotations"], {"role": "reader"})

    def test_lease_reads_and_the_leaders_priority(self):
        for given, flag in [(True, "on"), (False, None), ("all,raft-2=on", "all,raft-2=on")]:
            objects = render({"leaseReads": given, "leaderPriority": {"raft-0": 2, "raft-2": 0}})
            nodes = variables(main_container(objects, "StatefulSet/raft"))
            self.assertEqual(nodes.get("RAFTKV_LEASE_READS"), flag)
            self.assertEqual(nodes["RAFTKV_LEADER_PRIORITY"], "raft-0=2,raft-2=0")

    def test_extra_volumes(self):
        nodes = pods(render(EXPOSED))["StatefulSet/raft"]["spec"]
        self.assertEqual(nodes["volumes"][-1:], EXPOSED["extraVolumes"])
        self.assertEqual(nodes["containers"][0]["volumeMounts"][-1:], EXPOSED["extraVolumeMounts"])
        for volume in pods(render(ALL | {"storage": {"ephemeral": True}}))["StatefulSet/raft"]["spec"]["volumes"]:
            with self.assertRaisesRegex(RuntimeError, "choose another name in extraVolumes"):
                render({"extraVolumes": [volume]})

    def test_the_disruption_budget_follows_kubectl_scale(self):
        percent = int(render({"replicas": 5})["PodDisruptionBudget/raft"]["spec"]["maxUnavailable"].removesuffix("%"))
        self.assertEqual([math.ceil(nodes * percent / 100) for nodes in range(1, 8)], [1, 1, 1, 1, 2, 2, 2])

    def test_every_object_names_its_namespace(self):
        self.assertEqual({thing["metadata"].get("namespace") for thing in render(ALL).values()}, {"store"})

    def test_names(self):
        for values, name in [({"nameOverride": "jobs"}, "shop-jobs"), ({"nameOverride": "shop"}, "shop")]:
            self.assertIn(f"StatefulSet/{name}", render(values))
        for name in ("a" * 46, "1st", "a.b"):
            with self.assertRaisesRegex(RuntimeError, "must be a DNS label"):
                render({"fullnameOverride": name})

    def test_labels_and_annotations_change_nothing_immutable(self):
        common = {"commonLabels": {"team": "a"}, "commonAnnotations": {"owner": "b"}}
        objects = render(ALL | common | {"podLabels": {"tier": "c"}, "podAnnotations": {"mesh": "d"}})
        for name, thing in [*objects.items(), *pods(objects).items()]:
            self.assertEqual(thing["metadata"]["labels"]["team"], "a", name)
            self.assertEqual(thing["metadata"]["annotations"]["owner"], "b", name)
        for name, pod in pods(objects).items():
            self.assertEqual(pod["metadata"]["labels"]["tier"], "c", name)
            self.assertEqual(pod["metadata"]["annotations"]["mesh"], "d", name)
        for name, thing in render(ALL).items():
            for field in ("selector", "volumeClaimTemplates"):
                self.assertEqual(objects[name].get("spec", {}).get(field), thing.get("spec", {}).get(field), name)

    def test_security_contexts(self):
        values = {"podSecurityContext": {"enabled": True, "runAsUser": 1001}, "securityContext": {"runAsGroup": 0}}
        values["containerSecurityContext"] = {"readOnlyRootFilesystem": False}
        expected = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
        expected |= {"readOnlyRootFilesystem": False, "runAsGroup": 0}
        for pod in pods(render(ALL | values)).values():
            context = pod["spec"]["securityContext"]
            self.assertEqual((context["runAsUser"], context["fsGroup"], context.get("enabled")), (1001, 65532, None))
            for container in containers(pod):
                self.assertEqual(container["securityContext"], expected)
        for pod in pods(render(ALL | {"podSecurityContext": {"enabled": False}})).values():
            self.assertEqual(pod["spec"]["securityContext"], {})

    def test_applications_in_other_namespaces(self):
        block = {"ipBlock": {"cidr": "192.0.2.0/24"}}
        [rule] = render({"access": {"namespaces": ["web"], "from": [block]}})["NetworkPolicy/raft"]["spec"]["ingress"]
        labelled = {"podSelector": {"matchLabels": {"raftkv-access": "true"}}}
        web = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "web"}}}
        self.assertEqual(rule["from"][-2:], [labelled | web, block])

    def test_twice_as_a_subchart(self):
        dependencies = [
            {"name": "raftkv", "version": "*", "alias": alias, "condition": f"{alias}.enabled"}
            for alias in ("jobs", "locks")
        ]
        parent = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": dependencies}
        values = {alias: ALL | {"enabled": True, "nameOverride": alias} for alias in ("jobs", "locks")}
        with tempfile.TemporaryDirectory() as directory:
            shutil.copytree(chart.CHART, Path(directory, "charts/raftkv"))
            Path(directory, "Chart.yaml").write_text(yaml.safe_dump(parent))
            objects = render(values | {"global": {"team": "a"}}, directory)
        apps = [pod["metadata"]["labels"]["app"] for pod in pods(objects).values()]
        self.assertEqual(len(set(apps)), 10, apps)


class Upgrade(unittest.TestCase):
    def test_the_values_of_0_4_are_enough_and_keep_names_and_volumes(self):
        same = {"storage": {"size": "1Gi"}, "image": {"pullPolicy": "Always"}, "service": {"trafficDistribution": ""}}
        with tempfile.TemporaryDirectory() as directory:
            copy = shutil.copytree(chart.CHART, Path(directory, "chart"))
            (copy / "values.yaml").write_text(DEFAULTS_OF_0_4)
            for values in (PRODUCTION, ALL | same, {}):
                objects = render(values, copy)
                self.assertEqual(objects, render(values | same))
        nodes = objects["StatefulSet/raft"]["spec"]
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        self.assertEqual(nodes["volumeClaimTemplates"], [{"metadata": {"name": "data"}, "spec": claim}])
        self.assertEqual((nodes["serviceName"], nodes["selector"]), ("raft-service", {"matchLabels": {"app": "rep"}}))
        self.assertEqual(objects["Deployment/raft-leader"]["spec"]["selector"], {"matchLabels": {"app": "raft-leader"}})


def passes():
    return unittest.main(__name__, argv=["releases"], exit=False).result.wasSuccessful()


if __name__ == "__main__":
    unittest.main()
