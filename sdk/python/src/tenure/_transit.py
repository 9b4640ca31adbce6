"""`TransitService` calls."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import TypeVar

from grpc import StatusCode

from ._caller import Caller
from ._errors import InvalidArgumentError
from ._runtime import blocking
from .v1 import transit_pb2 as pb

T = TypeVar("T")


@dataclass(frozen=True)
class DataKey:
    """A key for local encryption, and its ciphertext, which `Transit.decrypt` accepts."""

    plaintext: bytes = field(repr=False)
    ciphertext: str


class AsyncTransit:
    """The transit engine at one mount.

    `context` is the context of a derived key. A `key_version` of 0 selects the latest. A batch
    returns one result for each item, in order, and an `InvalidArgumentError` in place of a failed
    one. For a different context in each item, use `Client.call`.
    """

    def __init__(self, caller: Caller, mount: str = "transit") -> None:
        self._caller = caller
        self._mount = mount

    def at(self, mount: str) -> AsyncTransit:
        """Returns the engine at another mount."""
        return AsyncTransit(self._caller, mount)

    async def encrypt(
        self,
        key: str,
        plaintext: bytes,
        *,
        context: bytes = b"",
        associated_data: bytes = b"",
        key_version: int = 0,
    ) -> str:
        """Returns the ciphertext of `plaintext`."""
        request = pb.EncryptRequest(
            mount=self._mount,
            key=key,
            plaintext=plaintext,
            context=context,
            associated_data=associated_data,
            key_version=key_version,
        )
        return (await self._caller.call(request, pb.EncryptResponse)).ciphertext

    async def decrypt(
        self, key: str, ciphertext: str, *, context: bytes = b"", associated_data: bytes = b""
    ) -> bytes:
        """Returns the plaintext of `ciphertext`."""
        request = pb.DecryptRequest(
            mount=self._mount,
            key=key,
            ciphertext=ciphertext,
            context=context,
            associated_data=associated_data,
        )
        return (await self._caller.call(request, pb.DecryptResponse)).plaintext

    async def rewrap(
        self, key: str, ciphertext: str, *, context: bytes = b"", associated_data: bytes = b""
    ) -> str:
        """Encrypts a ciphertext again with the latest key version."""
        request = pb.RewrapCiphertextRequest(
            mount=self._mount,
            key=key,
            ciphertext=ciphertext,
            context=context,
            associated_data=associated_data,
        )
        return (await self._caller.call(request, pb.RewrapCiphertextResponse)).ciphertext

    async def sign(
        self,
        key: str,
        data: bytes,
        *,
        context: bytes = b"",
        key_version: int = 0,
        options: pb.SignatureOptions | None = None,
    ) -> str:
        """Returns the signature of `data`."""
        request = pb.SignRequest(
            mount=self._mount,
            key=key,
            input=data,
            context=context,
            key_version=key_version,
            options=options,
        )
        return (await self._caller.call(request, pb.SignResponse)).signature

    async def verify(
        self,
        key: str,
        data: bytes,
        *,
        signature: str = "",
        hmac: str = "",
        context: bytes = b"",
        options: pb.SignatureOptions | None = None,
    ) -> bool:
        """Returns whether `signature` or `hmac` matches `data`."""
        request = pb.VerifyRequest(
            mount=self._mount,
            key=key,
            input=data,
            signature=signature,
            hmac=hmac,
            context=context,
            options=options,
        )
        return (await self._caller.call(request, pb.VerifyResponse)).valid

    async def hmac(
        self,
        key: str,
        data: bytes,
        *,
        key_version: int = 0,
        hash_algorithm: pb.HashAlgorithm | None = None,
    ) -> str:
        """Returns the HMAC of `data`."""
        request = pb.GenerateHmacRequest(
            mount=self._mount,
            key=key,
            input=data,
            key_version=key_version,
            hash_algorithm=hash_algorithm,
        )
        return (await self._caller.call(request, pb.GenerateHmacResponse)).hmac

    async def generate_data_key(
        self, key: str, *, bits: int = 256, context: bytes = b""
    ) -> DataKey:
        """Generates a random key, and encrypts it with the named key."""
        request = pb.GenerateDataKeyRequest(mount=self._mount, key=key, bits=bits, context=context)
        response = await self._caller.call(request, pb.GenerateDataKeyResponse)
        return DataKey(response.plaintext, response.ciphertext)

    async def batch_encrypt(
        self, key: str, plaintexts: Iterable[bytes], *, context: bytes = b""
    ) -> list[str | InvalidArgumentError]:
        """Like `encrypt`, for several plaintexts."""
        items = [pb.PlaintextItem(plaintext=item, context=context) for item in plaintexts]
        request = pb.BatchEncryptRequest(mount=self._mount, key=key, items=items)
        results = (await self._caller.call(request, pb.BatchEncryptResponse)).results
        return [_value_or_error(result.ciphertext, result.error) for result in results]

    async def batch_decrypt(
        self, key: str, ciphertexts: Iterable[str], *, context: bytes = b""
    ) -> list[bytes | InvalidArgumentError]:
        """Like `decrypt`, for several ciphertexts."""
        items = [pb.CiphertextItem(ciphertext=item, context=context) for item in ciphertexts]
        request = pb.BatchDecryptRequest(mount=self._mount, key=key, items=items)
        results = (await self._caller.call(request, pb.BatchDecryptResponse)).results
        return [_value_or_error(result.plaintext, result.error) for result in results]

    async def batch_rewrap(
        self, key: str, ciphertexts: Iterable[str], *, context: bytes = b""
    ) -> list[str | InvalidArgumentError]:
        """Like `rewrap`, for several ciphertexts."""
        items = [pb.CiphertextItem(ciphertext=item, context=context) for item in ciphertexts]
        request = pb.BatchRewrapCiphertextRequest(mount=self._mount, key=key, items=items)
        results = (await self._caller.call(request, pb.BatchRewrapCiphertextResponse)).results
        return [_value_or_error(result.ciphertext, result.error) for result in results]

    async def batch_sign(
        self,
        key: str,
        inputs: Iterable[bytes],
        *,
        context: bytes = b"",
        options: pb.SignatureOptions | None = None,
    ) -> list[str | InvalidArgumentError]:
        """Like `sign`, for several inputs."""
        items = [pb.SignItem(input=item, context=context) for item in inputs]
        request = pb.BatchSignRequest(mount=self._mount, key=key, items=items, options=options)
        results = (await self._caller.call(request, pb.BatchSignResponse)).results
        return [_value_or_error(result.signature, result.error) for result in results]

    async def batch_verify(
        self,
        key: str,
        signed: Iterable[tuple[bytes, str]],
        *,
        context: bytes = b"",
        options: pb.SignatureOptions | None = None,
    ) -> list[bool]:
        """Like `verify`, for pairs of an input and its signature.

        A failed item is `False`, because an error object would count as true in a condition.
        """
        items = [pb.VerifyItem(input=data, signature=sig, context=context) for data, sig in signed]
        request = pb.BatchVerifyRequest(mount=self._mount, key=key, items=items, options=options)
        results = (await self._caller.call(request, pb.BatchVerifyResponse)).results
        return [result.valid for result in results]

    async def batch_hmac(
        self, key: str, inputs: Iterable[bytes]
    ) -> list[str | InvalidArgumentError]:
        """Like `hmac`, for several inputs."""
        items = [pb.HmacItem(input=item) for item in inputs]
        request = pb.BatchGenerateHmacRequest(mount=self._mount, key=key, items=items)
        results = (await self._caller.call(request, pb.BatchGenerateHmacResponse)).results
        return [_value_or_error(result.hmac, result.error) for result in results]


class Transit:
    __doc__ = AsyncTransit.__doc__

    def __init__(self, caller: Caller, mount: str = "transit") -> None:
        self._caller = caller
        self._calls = AsyncTransit(caller, mount)

    def at(self, mount: str) -> Transit:
        """Returns the engine at another mount."""
        return Transit(self._caller, mount)

    encrypt = blocking(AsyncTransit.encrypt)
    decrypt = blocking(AsyncTransit.decrypt)
    rewrap = blocking(AsyncTransit.rewrap)
    sign = blocking(AsyncTransit.sign)
    verify = blocking(AsyncTransit.verify)
    hmac = blocking(AsyncTransit.hmac)
    generate_data_key = blocking(AsyncTransit.generate_data_key)
    batch_encrypt = blocking(AsyncTransit.batch_encrypt)
    batch_decrypt = blocking(AsyncTransit.batch_decrypt)
    batch_rewrap = blocking(AsyncTransit.batch_rewrap)
    batch_sign = blocking(AsyncTransit.batch_sign)
    batch_verify = blocking(AsyncTransit.batch_verify)
    batch_hmac = blocking(AsyncTransit.batch_hmac)


def _value_or_error(value: T, error: str) -> T | InvalidArgumentError:
    return InvalidArgumentError(error, StatusCode.INVALID_ARGUMENT) if error else value
