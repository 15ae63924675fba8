"""Makes the cluster's images from programs on this machine, and pushes them to its registry."""

import hashlib
import io
import json
import platform
import re
import shutil
import subprocess
import tarfile
import urllib.request

REGISTRY = "10.99.0.1:5001"
MEDIA = "application/vnd.oci.image"


def layer(programs: list[str]) -> bytes:
    """A tar archive with these programs, and with their shared libraries if they have any."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w", dereference=True) as tar:
        for program in programs:
            path = shutil.which(program)
            assert path, f"{program} is not on the PATH"
            tar.add(path, f"bin/{program}")
            libraries = subprocess.run(["ldd", path], capture_output=True, text=True, check=False).stdout
            for library in re.findall(r"/\S+", libraries):
                tar.add(library)
        for applet in ["nc", "sh", "sleep"] if "busybox" in programs else []:
            link = tarfile.TarInfo(f"bin/{applet}")
            link.type, link.linkname = tarfile.SYMTYPE, "busybox"
            tar.addfile(link)
    return archive.getvalue()


def send(method: str, url: str, body: bytes = b"", media: str = "application/octet-stream") -> str:
    """Returns the location that the registry names."""
    request = urllib.request.Request(url, body, {"Content-Type": media}, method=method)
    with urllib.request.urlopen(request, timeout=300) as response:
        return response.headers["Location"]


def upload(repository: str, kind: str, blob: bytes) -> dict[str, object]:
    digest = f"sha256:{hashlib.sha256(blob).hexdigest()}"
    location = send("POST", f"http://{REGISTRY}/v2/{repository}/blobs/uploads/")
    send("PUT", f"{location}&digest={digest}", blob)
    return {"mediaType": f"{MEDIA}.{kind}", "digest": digest, "size": len(blob)}


def push(names: list[str], programs: list[str], **settings: object) -> None:
    files = layer(programs)
    for name in names:
        repository, tag = name.split(":")
        stored = upload(repository, "layer.v1.tar", files)
        config = {
            "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
            "os": "linux",
            "config": {"Env": ["PATH=/bin"], "User": "65532:65532", **settings},
            "rootfs": {"type": "layers", "diff_ids": [stored["digest"]]},
        }
        manifest = {
            "schemaVersion": 2,
            "config": upload(repository, "config.v1+json", json.dumps(config).encode()),
            "layers": [stored],
        }
        url = f"http://{REGISTRY}/v2/{repository}/manifests/{tag}"
        send("PUT", url, json.dumps(manifest).encode(), f"{MEDIA}.manifest.v1+json")


def push_all() -> None:
    """The images of raftkv have the programs and the user of docker/Dockerfile, which .ci/docker.sh tests."""
    push(["pause:1"], ["busybox"], Entrypoint=["sh", "-c", "trap exit TERM; sleep 2147483647 & wait"])
    push(["servidor:latest", "server:1", "server:2"], ["srvraft"], Entrypoint=["srvraft"])
    push(["cliente:latest", "client:1", "client:2"], ["cltraft", "busybox"], Entrypoint=["cltraft"])
    push(["library/redis:latest"], ["redis-cli"])


if __name__ == "__main__":
    push_all()
