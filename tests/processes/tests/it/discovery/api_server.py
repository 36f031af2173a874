"""A Kubernetes API server, emulated by kmock and served over TLS.

It prints its port, and then reads commands from stdin: `NAME ADDRESS` creates a pod, and `NAME` alone deletes it.
"""

import asyncio
import ssl
import sys

import aiohttp.web
import kmock

PODS = "/api/v1/namespaces/shop/pods"


async def main(certificate: str, key: str) -> None:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    async with kmock.KubernetesEmulator() as api, kmock.Server(api) as plain:
        runner = aiohttp.web.ServerRunner(aiohttp.web.Server(api))
        await runner.setup()
        await aiohttp.web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
        print(runner.addresses[0][1], flush=True)
        while line := await asyncio.to_thread(sys.stdin.readline):
            name, *address = line.split()
            if address:
                pod = {
                    "metadata": {"name": name, "namespace": "shop"},
                    "status": {"phase": "Running", "podIP": address[0]},
                }
                await plain.client.post(PODS, json=pod)
            else:
                await plain.client.delete(f"{PODS}/{name}")


asyncio.run(main(*sys.argv[1:]))
