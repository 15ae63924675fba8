"""Prepares a test of redis-py. It has to be imported before `redis`.

hiredis accepts replies that redis-py's own parsers do not, and redis-py takes it whenever it is installed. So
REDIS_PARSER chooses: `python` (the default) hides hiredis, and `hiredis` requires it.
"""

import faulthandler
import os
import sys

USES_HIREDIS = {"python": False, "hiredis": True}[os.environ.get("REDIS_PARSER", "python")]
SOCKET_TIMEOUT = 30

if not USES_HIREDIS:
    sys.modules["hiredis"] = None

# Some libraries open connections without a timeout, or try again for ever. This shows where they hang, and exits.
faulthandler.dump_traceback_later(120, exit=True)


def connect(port, protocol=3):
    """A client that is known to use the chosen parser and this version of RESP."""
    import redis

    client = redis.Redis(host="127.0.0.1", port=port, protocol=protocol, socket_timeout=SOCKET_TIMEOUT)
    connection = client.connection_pool.get_connection()
    parser = type(connection._parser).__name__
    client.connection_pool.release(connection)
    assert parser == ("_HiredisParser" if USES_HIREDIS else f"_RESP{protocol}Parser"), parser
    assert int(client.client_info()["resp"]) == protocol
    return client
