"""One address for the libraries that take a URL, as a Kubernetes Service or HAProxy would give them."""

import asyncio
import itertools
import threading
import time

from stores import PORT, Store

URL = f"redis://127.0.0.1:{PORT}/0"
CHECK_SECONDS = 0.2


class Balancer:
    def __init__(self, store: Store) -> None:
        self.store, self.turns = store, itertools.count()
        self.targets = store.targets()
        threading.Thread(target=self.check, daemon=True).start()
        threading.Thread(target=lambda: asyncio.run(self.listen()), daemon=True).start()

    def check(self) -> None:
        while True:
            self.targets = self.store.targets() or self.targets
            time.sleep(CHECK_SECONDS)

    async def listen(self) -> None:
        await (await asyncio.start_server(self.serve, "127.0.0.1", PORT)).serve_forever()

    async def serve(self, client_in: asyncio.StreamReader, client_out: asyncio.StreamWriter) -> None:
        targets, first = self.targets, next(self.turns)
        for address in (targets[(first + at) % len(targets)] for at in range(len(targets))):
            try:
                store_in, store_out = await asyncio.open_connection(address, PORT)
            except OSError:
                continue
            copies = asyncio.gather(copy(client_in, store_out), copy(store_in, client_out))
            while not copies.done() and (address in self.targets or not self.store.must_leave_old_targets):
                await asyncio.wait([copies], timeout=CHECK_SECONDS)
            store_out.close()
            break
        client_out.close()


async def copy(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
    try:
        while data := await source.read(65536):
            sink.write(data)
            await sink.drain()
    except OSError:
        pass
    sink.close()
