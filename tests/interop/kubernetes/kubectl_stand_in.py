"""A stand-in for kubectl, which changes the cluster of tests/interop/kubernetes/kubernetes_stand_in.py."""

import functools
import json
import os
import shutil
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

import yaml
from kubernetes_stand_in import Refused, await_condition

# What a shell finds as kubectl. It hands its arguments and files to this program, and ends as that says.
CALLER = """#!{python} -IS
import json, os, socket, sys
with socket.socket(socket.AF_UNIX) as stand_in:
    stand_in.connect("{socket}")
    socket.send_fds(stand_in, [json.dumps([os.getcwd(), sys.argv[1:]]).encode()], [0, 1, 2])
    sys.exit(int(stand_in.recv(9) or 1))
"""
KINDS = {
    "cronjob": "CronJob",
    "deployment": "Deployment",
    "job": "Job",
    "persistentvolumeclaim": "PersistentVolumeClaim",
    "pod": "Pod",
    "pvc": "PersistentVolumeClaim",
    "statefulset": "StatefulSet",
}
SWITCHES = {"--current", "--follow", "--stdin"}  # options without a value


@functools.cache
def wrong_words(kubectl, *arguments):
    """What the real kubectl says about words and options that it does not know."""
    return subprocess.run(
        [kubectl, *arguments, "--help"], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True
    ).stderr


def parsed(arguments):
    """The words and the options. What a Secret gets is a list."""
    words, options, data = [], {}, []
    rest = iter(arguments)
    for word in rest:
        if not word.startswith("-"):
            words.append(word)
            continue
        name, has_value, value = word.partition("=")
        if not has_value:
            value = None if name in SWITCHES else next(rest)
        if name in ("--from-literal", "--from-file"):
            data.append((name, *value.split("=", 1)))
        options[name] = value
    return words, options | {"data": data}


class Kubectl:
    """Does to the cluster what a command says."""

    def __init__(self, cluster, real):
        self.cluster, self.real, self.namespace = cluster, real, "default"
        listener = socket.socket(socket.AF_UNIX)
        listener.bind(str(cluster.folder / "socket"))
        listener.listen()
        program = cluster.folder / "bin/kubectl"
        program.parent.mkdir()
        program.write_text(CALLER.format(python=sys.executable, socket=cluster.folder / "socket"))
        program.chmod(0o755)
        threading.Thread(target=self.listen, args=[listener], daemon=True).start()

    def listen(self, listener):
        while True:
            connection, _ = listener.accept()
            threading.Thread(target=self.serve, args=[connection], daemon=True).start()

    def serve(self, connection):
        with connection:
            request, files, _, _ = socket.recv_fds(connection, 100_000, 3)
            try:
                status = self.run(*json.loads(request), *files) or 0
            except Exception as error:  # the caller hears of each
                os.write(files[2], f"error: {error!r}\n".encode())
                status = 1
            finally:
                for file in files:
                    os.close(file)
            connection.send(str(status).encode())

    def find(self, words, options):
        """The keys of the objects that a command names: `pod raft-2`, `pod/raft-2`, `pvc --selector app=rep`."""
        namespace = options.get("--namespace", self.namespace)
        if selector := options.get("--selector"):
            label, value = selector.split("=")
            objects, pods = dict(self.cluster.objects), dict(self.cluster.pods)
            labels = {key: thing["metadata"].get("labels", {}) for key, thing in objects.items()}
            labels |= {(where, "Pod", name): pod.labels for (where, name), pod in pods.items()}
            kind = (namespace, KINDS[words[0]] if words else "Pod")
            return [key for key, its in labels.items() if key[:2] == kind and its.get(label) == value]
        names = (
            [word.split("/") for word in words] if "/" in words[0] else [(words[0], name) for name in words[1:]]
        )
        keys = [(namespace, KINDS[kind], name) for kind, name in names]
        for key in keys:
            is_pod = key[1] == "Pod" and (namespace, key[2]) in self.cluster.pods
            if key not in self.cluster.objects and not is_pod:
                raise Refused(f'{key[1]} "{key[2]}" not found')
        return keys

    def pod_of(self, key):
        """That of a name, or the only one of a Deployment or Job, which may come a moment later."""

        def found():
            pods = list(self.cluster.pods.values())
            return [pod for pod in pods if pod.owner == key or key == (pod.namespace, "Pod", pod.name)]

        await_condition(f"a pod of {key[2]}", found)
        return found()[0]

    def run(self, folder, arguments, stdin, stdout, stderr):
        """Returns the exit status, or None for 0."""
        end = arguments.index("--") if "--" in arguments else len(arguments)
        arguments, command = arguments[:end], arguments[end + 1 :]
        if wrong := wrong_words(self.real, *arguments):
            raise Refused(wrong)
        words, options = parsed(arguments)
        verb = words.pop(0)
        if verb in ("rollout", "set"):
            verb = words.pop(0)
        if "-k" in options or "-f" in options:
            return self.change_all(verb, folder, options, stdin)
        if verb in ("config", "create"):
            return getattr(self, verb)(folder, words, options)
        image = words.pop() if verb == "image" else None
        if verb in ("exec", "logs", "attach") and words and "/" not in words[0]:
            words = ["pod", *words]
        keys = self.find(words, options)
        if verb == "exec":
            return self.pod_of(keys[0]).run(command, stdin=stdin, stdout=stdout, stderr=stderr)
        if verb in ("logs", "attach"):
            for key in keys:
                self.show(self.pod_of(key), "--follow" in options, stdin if verb == "attach" else None, stdout)
        elif verb == "get":
            os.write(stdout, "".join(f"{kind.lower()}/{name}\n" for _, kind, name in keys).encode())
        elif verb == "wait":
            pod, seconds = self.pod_of(keys[0]), options["--timeout"]
            holds = {"condition=Ready": pod.is_ready, "condition=Complete": lambda: pod.status == 0}
            holds |= {"jsonpath={.status.ready}=1": pod.is_ready}
            holds |= {"jsonpath={.status.phase}=Succeeded": holds["condition=Complete"]}
            seconds = int(seconds[:-1]) * {"s": 1, "m": 60}[seconds[-1]]
            await_condition(options["--for"], holds[options["--for"]], seconds)
        elif verb == "status":
            await_condition("the roll-out", lambda: self.cluster.is_rolled_out(keys[0]))
        elif verb == "delete":
            self.delete(keys, options)
        else:
            with self.cluster.lock:
                for key in keys:
                    self.change(verb, self.cluster.objects[key], options, image)
        return None

    def change(self, verb, thing, options, image):
        spec = thing["spec"]
        if verb == "scale":
            spec["replicas"] = int(options["--replicas"])
            return
        if verb == "patch":
            size = json.loads(options["--patch"])["spec"]["resources"]["requests"]["storage"]
            spec["resources"] = {"requests": {"storage": size}}
            return
        template = json.loads(json.dumps(spec["template"]))
        if verb == "undo":
            template = thing["previous"]
        elif verb == "restart":
            template["metadata"]["annotations"] = {"kubectl.kubernetes.io/restartedAt": str(time.time())}
        elif verb == "image":
            container, image = image.split("=")
            [container] = [one for one in template["spec"]["containers"] if one["name"] == container]
            container["image"] = image
        else:
            raise Refused(f"the stand-in cannot {verb}")
        thing["previous"], spec["template"] = spec["template"], template

    def change_all(self, verb, folder, options, stdin):
        """apply, create and delete with files."""
        if "-k" in options:
            kustomize = [self.real, "kustomize", options["-k"]]
            rendered = subprocess.run(kustomize, cwd=folder, capture_output=True, text=True)
            if rendered.returncode:
                raise Refused(rendered.stderr.strip())
            text = rendered.stdout
        else:
            file = os.dup(stdin) if options["-f"] == "-" else Path(folder, options["-f"])
            with open(file) as opened:
                text = opened.read()
        things = [thing for thing in yaml.safe_load_all(text) if thing]
        with self.cluster.lock:
            for thing in things:
                if verb == "delete":
                    namespace = thing["metadata"].get("namespace", self.namespace)
                    del self.cluster.objects[namespace, thing["kind"], thing["metadata"]["name"]]
                else:
                    self.cluster.put(self.namespace, thing, is_new=verb == "create")

    def config(self, _, words, options):
        self.namespace = options["--namespace"]

    def create(self, folder, words, options):
        kind, name = words[0], words[-1]
        thing = {"kind": kind.capitalize(), "metadata": {"name": name}}
        if kind == "namespace":
            self.cluster.namespaces.add(name)
            return
        if kind == "job":
            [source] = self.find([options["--from"]], {})
            thing |= {"owner": source, "spec": self.cluster.objects[source]["spec"]["jobTemplate"]["spec"]}
        else:
            thing["data"] = {
                key: value if option == "--from-literal" else Path(folder, value).read_text()
                for option, key, value in options["data"]
            }
        with self.cluster.lock:
            self.cluster.put(self.namespace, thing, is_new=True)

    def delete(self, keys, options):
        pods = self.cluster.pods
        with self.cluster.lock:
            old = {key: pods.get((key[0], key[2])) for key in keys if key[1] == "Pod"}
            for key in keys:
                if key[1] == "Pod":
                    old[key].delete()
                    self.cluster.objects.pop(key, None)
                elif key[1] == "PersistentVolumeClaim":
                    self.cluster.objects[key]["deleted"] = True
                else:
                    del self.cluster.objects[key]
                for pod in pods.values():
                    if pod.owner == key and options.get("--cascade") == "orphan":
                        pod.owner = None
        if options.get("--wait") != "false":

            def is_there(key):
                return pods.get((key[0], key[2])) is old[key] if key in old else key in self.cluster.objects

            await_condition(f"the end of {keys}", lambda: not any(map(is_there, keys)))

    def show(self, pod, follows, stdin, stdout):
        """The log of a pod. `attach` gives it an input first."""
        if stdin is not None:
            with pod.process.stdin as its, open(stdin, "rb", closefd=False) as ours:
                shutil.copyfileobj(ours, its)
        with pod.log.open("rb") as log:
            while True:
                runs = (follows or stdin is not None) and pod.runs()
                os.write(stdout, log.read())
                if not runs:
                    return
                time.sleep(0.05)
