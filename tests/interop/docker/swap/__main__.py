"""Tests the image that takes Redis's place.

    python3 tests/interop/docker/swap BINARIES

BINARIES is the directory with srvraft and cltraft. REDIS_SERVER and VALKEY_SERVER name the real servers.
It needs Docker Engine, docker-compose 2 or later, and Debian's haproxy and redis-tools. Nothing is pulled.
"""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import bitnami
import growth
import services
from project import BASE, HERE, ORIGINAL, PREFIX, RAFTKV, run


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    try:
        run(str(HERE / "images.sh"), PREFIX, sys.argv[1])
        with ThreadPoolExecutor() as pool:
            tests = [pool.submit(services.test), pool.submit(growth.test), pool.submit(bitnami.test)]
        if failures := [failure for test in tests if (failure := test.exception())]:
            raise BaseExceptionGroup("tests have failed", failures)
    finally:
        subprocess.run(["docker", "image", "rm", RAFTKV, ORIGINAL, BASE], capture_output=True, check=False)


main()
