"""Writes a secret forever through the channel of the gRPC guide, and prints each new version."""

import contextlib
import runpy
import sys
import uuid

with contextlib.redirect_stdout(sys.stderr):
    guide = runpy.run_path(sys.argv[1])
kv, messages, token = guide["kv"], guide["kv_pb2"], guide["token"]
PATH = "example/writer"
while True:
    put = messages.PutSecretRequest(path=PATH, json="{}", request_id=str(uuid.uuid4()))
    kv.PutSecret(put, metadata=token)
    response = kv.GetSecret(messages.GetSecretRequest(path=PATH), metadata=token)
    print(response.secret.version, flush=True)
