#!/usr/bin/env python3
"""Compares the manifests in kubernetes/ with the practical, with each other, and with the programs.

    python3 tests/interop/kubernetes/manifests.py            (needs kubectl, helm, promtool, kubernetes-validate and PyYAML)
    python3 tests/interop/kubernetes/manifests.py --update   writes the plain manifests anew from the chart, and raftkv.yaml

Each object has to be valid by itself, for the oldest Kubernetes that is meant to work and for a new one.
Above all, this is about what no schema knows.
"""

import difflib
import json
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import chart
import kubernetes_validate
import releases
import yaml

ROOT = Path(__file__).resolve().parents[3]
KUBERNETES = ROOT / "kubernetes"
ONE_FILE = KUBERNETES / "raftkv.yaml"
ONE_FILE_HEAD = """\
# Everything of kubernetes/ in one file: kubectl create -f kubernetes/raftkv.yaml
# Written by tests/interop/kubernetes/manifests.py --update; the reasons are in kubernetes/base.
"""
FOLDERS = ["", "ephemeral"]  # folders below kubernetes/ that make the practical's cluster
RECOVERY = KUBERNETES / "restore/recover.yaml"
REWIND = KUBERNETES / "restore/rewind.yaml"
JOBS = sorted(set((KUBERNETES / "restore").glob("*.yaml")) - {RECOVERY, REWIND})

# The practical's objects, word for word. The manifests may add to them, but may not differ.
PRACTICAL = """
apiVersion: v1
kind: Service
metadata:
  name: raft-service
  labels:
    app: rep
spec:
  clusterIP: None
  selector:
    app: rep
  ports:
    - port: 6000
      name: servidor-port
      protocol: TCP
      targetPort: 6000
---
kind: StatefulSet
apiVersion: apps/v1
metadata:
  name: raft
spec:
  serviceName: raft-service
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: rep
  template:
    metadata:
      labels:
        app: rep
    spec:
      containers:
        - name: servidor
          image: localhost:5001/servidor:latest
          env:
            - name: MISUBDOMINIODNS
              value: raft-service.default.svc.cluster.local
            - name: MINOMBREPOD
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
          command:
            - srvraft
            - $(MINOMBREPOD)
          ports:
            - containerPort: 6000
---
apiVersion: v1
kind: Pod
metadata:
  name: client
spec:
  restartPolicy: OnFailure
  containers:
    - name: cliente
      image: localhost:5001/cliente:latest
      command:
        - cltraft
      ports:
        - containerPort: 7000
"""

VERSIONS = ["1.29", kubernetes_validate.latest_version()]
NO_SCHEMA = ["monitoring.coreos.com/v1", "cert-manager.io/v1"]  # not from Kubernetes

PRACTICAL_PODS = ["StatefulSet/raft", "Pod/client"]
PRACTICAL_GRACE_SECONDS = 10
NOBODY = 65532

failures = []
valid = set()  # objects that were looked at already


def check(what, holds):
    if not holds:
        failures.append(what)
        print(f"FAIL  {what}")


def key(thing):
    return f"{thing['kind']}/{thing['metadata']['name']}"


def rendered(folder):
    """The text that `kubectl apply -k` would apply."""
    command = ["kubectl", "kustomize", str(KUBERNETES / folder)]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def objects_of(text):
    return {key(thing): thing for thing in chart.documents(text)}


def missing(expected, actual, where):
    """Yields what `expected` has and `actual` has not. Lists of named things are compared by name."""
    if isinstance(expected, dict) and isinstance(actual, dict):
        for name, value in expected.items():
            if name in actual:
                yield from missing(value, actual[name], f"{where}.{name}")
            else:
                yield f"{where}.{name}"
    elif isinstance(expected, list) and isinstance(actual, list) and isinstance(expected[0], dict):
        for item in expected:
            found = [other for other in actual if not any(missing(item, other, ""))]
            if not found:
                yield f"{where}: {item}"
    elif expected != actual:
        yield f"{where}: {actual!r} instead of {expected!r}"


def check_valid(folder, objects):
    for name, thing in objects.items():
        text = json.dumps(thing, sort_keys=True)
        if thing["apiVersion"] in NO_SCHEMA or text in valid:
            continue
        valid.add(text)
        for version in VERSIONS:
            try:
                kubernetes_validate.validate(thing, version, strict=True)
            except kubernetes_validate.ValidationError as error:
                check(f"{folder}: {name} is valid in Kubernetes {version}: {error}", False)


def check_practical(folder, objects):
    for thing in chart.documents(PRACTICAL):
        name = key(thing)
        if name not in objects:
            check(f"{folder}: has {name}", False)
            continue
        lacks = list(missing(thing, objects[name], name))
        check(f"{folder}: is the practical's: {lacks}", not lacks)
        ours = [container["name"] for container in pod_spec(objects[name]).get("containers", [])]
        theirs = [container["name"] for container in pod_spec(thing).get("containers", [])]
        check(f"{folder}: {name} has the practical's containers and no others", ours == theirs)


def pod_template(thing):
    spec = thing.get("spec", {})
    return thing if thing["kind"] == "Pod" else spec.get("jobTemplate", {"spec": spec})["spec"].get("template", {})


def pod_spec(thing):
    return pod_template(thing).get("spec", {})


def pods(objects):
    return {
        name: pod_template(thing)
        for name, thing in objects.items()
        if pod_spec(thing).get("containers")
    }


def containers(pod):
    """All of ours. A container of the user's choice has its own rules."""
    every = pod["spec"].get("initContainers", []) + pod["spec"]["containers"]
    return [container for container in every if container != chart.UPLOAD]


def check_hardening(folder, objects):
    for name, pod in pods(objects).items():
        spec, where = pod["spec"], f"{folder}: {name}"
        context = spec.get("securityContext", {})
        check(
            f"{where} is not root, by number",
            context.get("runAsNonRoot") is True and context.get("runAsUser") == NOBODY,
        )
        check(
            f"{where} has the runtime's seccomp profile",
            context.get("seccompProfile") == {"type": "RuntimeDefault"},
        )
        check(f"{where} has no variables of services", spec.get("enableServiceLinks") is False)
        check(f"{where} has no token unasked", spec.get("automountServiceAccountToken") is False)
        for container in containers(pod):
            own, resources = container.get("securityContext", {}), container.get("resources", {})
            check(f"{where} has a read-only root", own.get("readOnlyRootFilesystem") is True)
            check(f"{where} has no capabilities", own.get("capabilities") == {"drop": ["ALL"]})
            check(f"{where} gains no privileges", own.get("allowPrivilegeEscalation") is False)
            check(
                f"{where} asks for CPU and memory",
                {"cpu", "memory"} <= set(resources.get("requests", {})),
            )
            check(
                f"{where} has a limit of memory, and none of the CPU",
                list(resources.get("limits", {})) == ["memory"],
            )


def selects(selector, pod):
    labels = pod["metadata"].get("labels", {})
    return bool(selector) and all(labels.get(name) == value for name, value in selector.items())


def port_names(pod):
    ports = [port for container in pod["spec"]["containers"] for port in container.get("ports", [])]
    return {port["containerPort"] for port in ports} | {port.get("name") for port in ports}


def check_references(folder, objects):
    """Whatever selects or names something finds it."""
    for name, thing in objects.items():
        where, spec = f"{folder}: {name}", thing.get("spec", {})
        if thing["kind"] == "Service":
            # The pod of the component leader gives this label to the leader's.
            selector = {key: value for key, value in spec["selector"].items() if key != "raftkv/role"}
            found = [pod for pod in pods(objects).values() if selects(selector, pod)]
            check(f"{where} selects one kind of pod", len(found) == 1)
            check(
                f"{where} leads to a port of theirs",
                all(port["targetPort"] in port_names(pod) for port in spec["ports"] for pod in found),
            )
        elif thing["kind"] in ["PodDisruptionBudget", "NetworkPolicy"]:
            selector = spec.get("selector", spec.get("podSelector"))["matchLabels"]
            found = [pod for pod in pods(objects).values() if selects(selector, pod)]
            check(f"{where} selects one kind of pod", len(found) == 1)
        elif thing["kind"] == "RoleBinding":
            (subject,) = thing["subjects"]
            check(f"{where} has its role", f"Role/{thing['roleRef']['name']}" in objects)
            account = objects.get(f"ServiceAccount/{subject['name']}", {"metadata": {}})
            check(
                f"{where} is for an account of this namespace",
                account["metadata"].get("namespace", "default") == subject["namespace"],
            )
    for name, pod in pods(objects).items():
        claims = objects[name]["spec"].get("volumeClaimTemplates", [])
        check_volumes(f"{folder}: {name}", pod, [claim["metadata"]["name"] for claim in claims])
        account = pod["spec"].get("serviceAccountName")
        check(f"{folder}: {name} has its account", not account or f"ServiceAccount/{account}" in objects)
    nodes = pods(objects)["StatefulSet/raft"]
    for constraint in nodes["spec"]["topologySpreadConstraints"]:
        check(
            f"{folder}: spread counts the nodes",
            selects(constraint["labelSelector"]["matchLabels"], nodes),
        )
    container = nodes["spec"]["containers"][0]
    data = environment(container).get("RAFTKV_DATA_DIR", "")
    check(
        f"{folder}: the data is on a volume",
        any(data.startswith(mount["mountPath"] + "/") for mount in container["volumeMounts"]),
    )


def check_volumes(where, pod, claims):
    volumes = claims + [volume["name"] for volume in pod["spec"].get("volumes", [])]
    every = pod["spec"].get("initContainers", []) + pod["spec"]["containers"]
    mounts = {mount["name"] for container in every for mount in container.get("volumeMounts", [])}
    check(f"{where}: every mount has its volume, and every volume its mount", mounts == set(volumes))
    check(f"{where}: no volume is there twice", len(volumes) == len(set(volumes)))


def environment(container):
    return {variable["name"]: variable.get("value") for variable in container.get("env", [])}


def check_nodes(folder, objects):
    stateful_set, service = objects["StatefulSet/raft"]["spec"], objects["Service/raft-service"]
    spec = stateful_set["template"]["spec"]
    container = spec["containers"][0]
    check(
        f"{folder}: nodes find each other before they are ready",
        service["spec"].get("publishNotReadyAddresses") is True,
    )
    check(
        f"{folder}: clients do not, and have an address",
        not objects["Service/raft-clients"]["spec"].get("publishNotReadyAddresses")
        and objects["Service/raft-clients"]["spec"].get("clusterIP") != "None",
    )
    for probe, path in [
        ("startupProbe", "/livez"),
        ("livenessProbe", "/livez"),
        ("readinessProbe", "/readyz"),
    ]:
        get = container[probe].get("httpGet", {})
        check(
            f"{folder}: {probe} asks for {path}",
            get.get("path") == path and get.get("port") in port_names(stateful_set["template"]),
        )
        check(f"{folder}: {probe} asks at the port that clients cannot fill", get.get("port") == "http")
    http = environment(container).get("RAFTKV_HTTP", "")
    ports = {port["name"]: port["containerPort"] for port in container["ports"] if "name" in port}
    check(f"{folder}: the nodes listen for HTTP at that port", http == f"0.0.0.0:{ports.get('http')}")
    offered = {port["port"]: port["targetPort"] for port in objects["Service/raft-clients"]["spec"]["ports"]}
    for variable, number in [("RAFTKV_STANDALONE_PORT", 6379), ("RAFTKV_SENTINEL_PORT", 26379)]:
        check(
            f"{folder}: raft-clients:{number} leads to {variable}",
            environment(container).get(variable) == str(ports.get(offered.get(number))) == str(number),
        )
    client = objects.get("Pod/client")
    trusted = f"client.{service['metadata'].get('namespace', 'default')}.svc.cluster.local." if client else None
    check(f"{folder}: the nodes trust only the client", environment(container).get("RAFTKV_TRUSTED_HOSTS") == trusted)
    for probe, path in [("livenessProbe", "/livez"), ("readinessProbe", "/readyz")] if client else []:
        get = client["spec"]["containers"][0][probe].get("httpGet", {})
        check(
            f"{folder}: the client's {probe} asks for {path}",
            get.get("path") == path and get.get("port") in port_names(client),
        )
    check(
        f"{folder}: there is time to hand over",
        spec["terminationGracePeriodSeconds"] >= PRACTICAL_GRACE_SECONDS,
    )
    budget = objects["PodDisruptionBudget/raft"]["spec"]
    check(
        f"{folder}: one node at a time, and a broken one at any",
        budget.get("maxUnavailable") == "25%" and budget.get("unhealthyPodEvictionPolicy") == "AlwaysAllow",
    )
    namespace = service["metadata"].get("namespace", "default")
    subdomain = f"{stateful_set['serviceName']}.{namespace}.svc.cluster.local"
    for name, pod in pods(objects).items():
        variables = environment(containers(pod)[0])
        if name in PRACTICAL_PODS:
            check(
                f"{folder}: {name} knows how many nodes found the cluster",
                variables.get("RAFTKV_REPLICAS") == str(min(3, stateful_set.get("replicas", 3))),
            )
        # The others learn their namespace from Kubernetes.
        own = [] if name in PRACTICAL_PODS else [f"{stateful_set['serviceName']}.$(NAMESPACE).svc.cluster.local"]
        check(
            f"{folder}: {name} knows the subdomain",
            variables.get("MISUBDOMINIODNS") in [subdomain, *own],
        )


def check_network(folder, objects):
    """The policy lets in the nodes and the client, on the ports for clients, and nobody else by default."""
    policy = objects["NetworkPolicy/raft"]["spec"]
    check(
        f"{folder}: the policy is about both directions",
        set(policy["policyTypes"]) == {"Ingress", "Egress"},
    )
    (rule,) = policy["ingress"]
    check(
        f"{folder}: the policy opens the ports for clients only",
        [port["port"] for port in rule["ports"]] == [6000, 6379, 26379],
    )
    selectors = [source["podSelector"]["matchLabels"] for source in rule["from"]]
    for name, pod in pods(objects).items():
        check(
            f"{folder}: the policy lets {name} in",
            any(selects(selector, pod) for selector in selectors),
        )
    stranger = {"metadata": {"labels": {"app": "stranger"}}}
    check(
        f"{folder}: the policy lets no stranger in",
        not any(selects(selector, stranger) for selector in selectors),
    )
    anywhere = [port for rule in policy["egress"] if "to" not in rule for port in rule["ports"]]
    names, api = {(53, "UDP"), (53, "TCP")}, {(443, "TCP"), (6443, "TCP"), (8443, "TCP")}
    check(
        f"{folder}: the policy lets nodes ask for names, and the Kubernetes API",
        {(port["port"], port["protocol"]) for port in anywhere} == names | api,
    )


def check_programs(where, objects):
    """Variables, commands and images are those of the programs and of run.sh."""
    flags = (ROOT / "src/config/flags.rs").read_text()
    sources = "".join(path.read_text() for path in (ROOT / "src").rglob("*.rs"))
    common = (ROOT / "scripts/common.sh").read_text()
    for name, pod in pods(objects).items():
        for container in containers(pod):
            for variable in environment(container):
                if variable.startswith("RAFTKV_") and variable != "RAFTKV_PASSWORD":  # that is cltraft's
                    flag = variable.removeprefix("RAFTKV_").lower().replace("_", "-")
                    check(f"{where}: {name}: {variable} is a flag of srvraft", f'"{flag}"' in flags)
            hook = container.get("lifecycle", {}).get("preStop", {}).get("exec", {}).get("command", [])
            for word in container["command"][1:] + hook[1:]:
                if re.fullmatch("(--)?[a-z]+(-[a-z]+)*", word):
                    # clap derives the name of a command from that of its variant.
                    known = f'"{word.removeprefix("--")}"' in sources or f"    {word.title().replace('-', '')}" in sources
                    check(f"{where}: {name}: the programs know {word}", known)
            check(f"run.sh builds {container['image']}", f"={container['image']}\n" in common)


def check_ephemeral(with_volumes, without):
    """The two variants differ in where the data is, and in nothing else."""
    check("ephemeral: has no claims", "volumeClaimTemplates" not in without["StatefulSet/raft"]["spec"])
    for objects in (with_volumes, without):
        spec = objects["StatefulSet/raft"]["spec"]
        spec.pop("volumeClaimTemplates", None)
        spec.pop("persistentVolumeClaimRetentionPolicy", None)
        volumes = spec["template"]["spec"]["volumes"]
        spec["template"]["spec"]["volumes"] = [one for one in volumes if one["name"] != "data"]
    check("ephemeral: differs in the volumes only", with_volumes == without)


def check_one_file(text):
    if "--update" in sys.argv:
        ONE_FILE.write_text(text)
    before = ONE_FILE.read_text()
    # Compares the meaning, because another version of kubectl may format the text differently.
    same = chart.documents(before) == chart.documents(text)
    check("raftkv.yaml is what kubernetes/ says (tests/interop/kubernetes/manifests.py --update)", same)
    if not same:
        sys.stdout.writelines(difflib.unified_diff(before.splitlines(True), text.splitlines(True)))


def overlaid(kustomization):
    """The objects of an overlay beside kubernetes/."""
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(KUBERNETES, Path(folder, "kubernetes"))
        Path(folder, "store").mkdir()
        Path(folder, "store/kustomization.yaml").write_text(kustomization)
        return objects_of(rendered(Path(folder, "store")))


def documented():
    """The overlays of docs/guides/kustomize.md."""
    blocks = re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/guides/kustomize.md").read_text(), re.S)
    overlays = [block for block in blocks if "kind: Kustomization" in block]
    check("docs/guides/kustomize.md has an overlay", overlays)
    return overlays


def check_cluster(where, objects):
    check_valid(where, objects)
    check_hardening(where, objects)
    check_references(where, objects)
    check_nodes(where, objects)
    if "NetworkPolicy/raft" in objects:
        check_network(where, objects)


def check_overlay(text):
    """Another namespace reaches everything that has to know it; so do images."""
    overlay = yaml.safe_load(text)
    # The document adds these later.
    others = {f"../kubernetes/components/{path.name}" for path in (KUBERNETES / "components").iterdir()}
    overlay["components"] += sorted(others - {*overlay["components"], "../kubernetes/components/client"})
    objects = overlaid(yaml.safe_dump(overlay))
    check_cluster("overlay", objects)
    nodes = environment(containers(pods(objects)["StatefulSet/raft"])[0])["MISUBDOMINIODNS"]
    check("overlay: the certificate names the nodes", f"*.{nodes}" in objects["Certificate/raft"]["spec"]["dnsNames"])
    [login] = [it for it in pod_spec(objects["StatefulSet/raft"])["volumes"] if it["name"] == "auth"]
    for name in ("Deployment/raft-leader", "CronJob/raft-backup"):
        secret = {"secretRef": {"name": login["secret"]["secretName"], "optional": True}}
        check(f"overlay: {name} has the nodes' password", secret in containers(pods(objects)[name])[0]["envFrom"])
    if "namespace" in overlay:
        for name, thing in objects.items():
            check(
                f"overlay: {name} is in its namespace",
                thing["metadata"]["namespace"] == overlay["namespace"],
            )
    if "images" in overlay:
        names = {image["newName"] for image in overlay["images"]}
        images = [container["image"] for pod in pods(objects).values() for container in containers(pod)]
        check("overlay: has its images", {image.rpartition(":")[0] for image in images} <= names)


def check_scraping(objects):
    scrape = objects["PodMonitor/raft"]["spec"]
    nodes = pods(objects)["StatefulSet/raft"]
    check("Prometheus finds the nodes", selects(scrape["selector"]["matchLabels"], nodes))
    (endpoint,) = scrape["podMetricsEndpoints"]
    check(
        "... at their port",
        endpoint["port"] in port_names(nodes) and endpoint["path"] == "/metrics",
    )
    manual = (ROOT / "docs/guides/kubernetes.md").read_text()
    for field in endpoint["basicAuth"].values():
        creates = re.search(f"create secret generic {field['name']} .*={field['key']}=", manual)
        check(f"... with the {field['key']} that the manual stores", creates)
    policy = objects["NetworkPolicy/raft-scrape"]["spec"]["ingress"][0]
    ports = {port["name"]: port["containerPort"] for port in nodes["spec"]["containers"][0]["ports"]}
    allowed = [port["port"] for port in policy["ports"]]
    check("... and is let in there", allowed == [ports[endpoint["port"]]])
    spaces = [peer["namespaceSelector"].get("matchLabels", {}) for peer in policy["from"]]
    named = all("kubernetes.io/metadata.name" in labels for labels in spaces)
    check("... but not from every namespace", named)


def comparable(thing):
    """Without the namespace, and with lists of named things in one order: kustomize adds them in front."""
    if isinstance(thing, dict):
        if "rules" in thing and thing.get("name") == "raftkv":
            # The chart's RaftkvGone names its cluster, as releases.py checks.
            rules = [rule | {"expr": ""} if rule["alert"] == "RaftkvGone" else rule for rule in thing["rules"]]
            return thing | {"rules": rules}
        items = [item for item in thing.items() if item != ("namespace", "default")]
        return {name: comparable(value) for name, value in items}
    if isinstance(thing, list) and all(isinstance(item, dict) and "name" in item for item in thing):
        return sorted(map(comparable, thing), key=lambda item: item["name"])
    return thing


def check_chart(folders, everything):
    """The chart's objects are those of the plain manifests, and valid with other values, too."""
    for file in chart.old_plain():
        check(f"{file} is what the chart says (tests/interop/kubernetes/manifests.py --update)", False)
    for problem in chart.lint():
        check(f"chart: {problem}", False)
    version = re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.M)[1]
    about = yaml.safe_load((chart.CHART / "Chart.yaml").read_text())
    check("chart: its version is the programs'", about["version"] == about["appVersion"] == version)
    client, ephemeral = chart.PLAIN | {"client": True}, {"storage": {"ephemeral": True}}
    same = {"base": chart.PLAIN, "": client, "ephemeral": client | ephemeral}
    pairs = [(name, values, folders[name]) for name, values in same.items()]
    for name, values, plain in [*pairs, ("everything", chart.EVERYTHING, everything)]:
        ours = {key(thing): comparable(thing) for thing in chart.things(values)}
        theirs = {name: comparable(thing) for name, thing in plain.items()}
        for thing in sorted(ours.keys() | theirs.keys()):
            same = ours.get(thing) == theirs.get(thing)
            check(f"chart and kubernetes/{name} have the same {thing}", same)
    for name, values in chart.OTHERS.items():
        objects = {key(thing): thing for thing in chart.things(values, "store")}
        for thing in objects.values():
            thing["metadata"]["namespace"] = "store"  # as Helm does
        check_cluster(f"chart with {name}", objects)


def check_upload():
    """The patch that the component backup shows does what the chart's value does."""
    comment = (KUBERNETES / "components/backup/kustomization.yaml").read_text().partition("#   patches:")[2]
    patch = "".join(line[4:] + "\n" for line in comment.splitlines() if line.startswith("#   "))
    overlay = "resources: [../kubernetes/base]\ncomponents: [../kubernetes/components/backup]\npatches:\n"
    theirs = overlaid(overlay + patch)["CronJob/raft-backup"]
    values = chart.SEED | {"backup": {"enabled": True, "upload": chart.UPLOAD}}
    ours = {key(thing): thing for thing in chart.things(values)}["CronJob/raft-backup"]
    check("chart and component copy a backup elsewhere alike", comparable(ours) == comparable(theirs))


def check_jobs(objects):
    """Those of kubernetes/restore fit the claims of the nodes and of the backups."""
    template = objects["StatefulSet/raft"]["spec"]["volumeClaimTemplates"][0]
    for path in JOBS:
        where, things = f"restore/{path.name}", objects_of(path.read_text())
        check_valid(where, things)
        check_hardening(where, things)
        check_programs(where, things)
        claims = {name for name in (objects | things) if name.startswith("PersistentVolumeClaim/")}
        for name, pod in pods(things).items():
            check_volumes(f"{where}: {name}", pod, [])
            check(f"{where} fails visibly", things[name]["spec"]["backoffLimit"] == 0)
            for volume in pod["spec"]["volumes"]:
                claim = volume.get("persistentVolumeClaim", {}).get("claimName")
                check(f"{where}: there is {claim}", not claim or f"PersistentVolumeClaim/{claim}" in claims)
        founder = things.get("PersistentVolumeClaim/data-raft-0")
        check(f"{where}: the claim is as the nodes want it", not founder or founder["spec"] == template["spec"])


def check_recovery(objects, with_volumes):
    """The pod that recovers a cluster fits the volumes that the nodes leave."""
    check_valid("restore/recover.yaml", objects)
    check_hardening("restore/recover.yaml", objects)
    spec = objects["Pod/recover"]["spec"]
    command = spec["containers"][0]["command"]
    nodes = with_volumes["StatefulSet/raft"]["spec"]
    variables = environment(nodes["template"]["spec"]["containers"][0])
    node = command[command.index("recover") + 1]
    data = variables["RAFTKV_DATA_DIR"].replace("$(MINOMBREPOD)", node)
    check(
        "restore/recover.yaml: recovers the node's folder",
        command[command.index("--data-dir") + 1] == data,
    )
    claim = spec["volumes"][0]["persistentVolumeClaim"]["claimName"]
    template = nodes["volumeClaimTemplates"][0]["metadata"]["name"]
    check("restore/recover.yaml: mounts the node's volume", claim == f"{template}-{node}")


def check_metrics(objects):
    """Alerts and dashboard speak of metrics that there are, in Prometheus's language."""
    alerts = objects["PrometheusRule/raft"]["spec"]
    dashboard = json.loads(objects["ConfigMap/raft-dashboard"]["data"]["raftkv.json"])
    expressions = [target["expr"] for panel in dashboard["panels"] for target in panel["targets"]]
    expressions += [rule["expr"] for group in alerts["groups"] for rule in group["rules"]]
    sources = "".join(path.read_text() for path in (ROOT / "src").rglob("*.rs"))
    exposed = set(re.findall(r'"(raftkv_[a-z_]+|process_[a-z_]+)"', sources))
    used = set(re.findall(r"\b(?:raftkv|process)_[a-z_]+", " ".join(expressions)))
    for name in sorted({re.sub("_(bucket|sum|count)$", "", name) for name in used} - exposed):
        check(f"{name} is a metric of srvraft", False)
    with tempfile.TemporaryDirectory() as folder:
        # The rule file is made as the manual says for a Prometheus without the operator.
        (command,) = re.findall(r"^(sed .*) > ", (ROOT / "docs/guides/monitoring.md").read_text(), re.M)
        plain = subprocess.run(command, shell=True, cwd=ROOT, capture_output=True, text=True).stdout
        check("docs/guides/monitoring.md makes a file of the same rules", yaml.safe_load(plain) == alerts)
        Path(folder, "rules.yaml").write_text(plain)
        # promtool only parses expressions of rules, and Grafana fills in its variables first.
        filled = [expr.replace("$__rate_interval", "1m") for expr in expressions]
        rules = [{"record": f"panel:{number}", "expr": expr} for number, expr in enumerate(filled)]
        panels = {"groups": [{"name": "panels", "rules": rules}]}
        Path(folder, "panels.yaml").write_text(yaml.safe_dump(panels))
        shutil.copy(ROOT / "tests/interop/kubernetes/alerts.yaml", folder)
        for command in ["check rules rules.yaml panels.yaml", "test rules alerts.yaml"]:
            result = subprocess.run(
                ["promtool", *command.split()], cwd=folder, capture_output=True, text=True
            )
            check(f"promtool {command}: {result.stdout}{result.stderr}", result.returncode == 0)
    tested = (ROOT / "tests/interop/kubernetes/alerts.yaml").read_text()
    for rule in (rule for group in alerts["groups"] for rule in group["rules"]):
        fires = f"alertname: {rule['alert']}\n        exp_alerts:" in tested
        check(f"tests/interop/kubernetes/alerts.yaml shows {rule['alert']} firing", fires)


def check_documents():
    """Folders and files of kubernetes/ that a document or a manifest names are there."""
    named = re.compile(r"(?<![\w/.])kubernetes/[\w./-]*[\w]")
    documents = [ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *KUBERNETES.rglob("*.yaml")]
    for document in documents:
        for path in named.findall(document.read_text()):
            check(f"{document.relative_to(ROOT)}: {path} exists", (ROOT / path).exists())


def everything():
    """kubernetes/ with all components, and the claim that people make by hand."""
    components = sorted(path.name for path in (KUBERNETES / "components").iterdir())
    components.remove("client")  # kubernetes/ has it
    components.remove("password")  # the chart has another Secret for it; the manual's overlay has this one
    lines = [f"  - ../kubernetes/components/{name}\n" for name in components]
    objects = overlaid("resources: [../kubernetes]\ncomponents:\n" + "".join(lines))
    return objects | objects_of((KUBERNETES / "components/backup/claim.yaml").read_text())


def main():
    if "--update" in sys.argv:
        chart.write_plain()
    texts = {folder: rendered(folder) for folder in ["base", *FOLDERS]}
    for folder, text in texts.items():
        objects, name = objects_of(text), folder or "kubernetes"
        check_cluster(name, objects)
        if folder in FOLDERS:
            check_practical(name, objects)
    check("base has no client", "Pod/client" not in objects_of(texts["base"]))
    check_ephemeral(objects_of(texts[""]), objects_of(texts["ephemeral"]))
    check_one_file(ONE_FILE_HEAD + texts[""])
    complete = everything()
    check_cluster("all components", complete)
    check_programs("all components", complete)
    check_scraping(complete)
    check_metrics(complete)
    check_jobs(complete)
    check_upload()
    check_chart({folder: objects_of(text) for folder, text in texts.items()}, complete)
    for overlay in documented():
        check_overlay(overlay)
    check_valid("restore/rewind.yaml", objects_of(REWIND.read_text()))
    check_hardening("restore/rewind.yaml", objects_of(REWIND.read_text()))
    check_recovery(objects_of(RECOVERY.read_text()), objects_of(texts[""]))
    check_documents()
    check("the tests of releases.py pass", releases.passes())
    if failures:
        sys.exit(f"{len(failures)} of the manifests' rules do not hold")
    print(
        f"the manifests are valid in Kubernetes {' and '.join(VERSIONS)}, have the practical's objects"
    )
    print("and names, and fit each other, the chart and the programs")


if __name__ == "__main__":
    main()
