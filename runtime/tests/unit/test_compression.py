"""Size limits on decompressed messages and results."""

from __future__ import annotations

import zlib

import pytest
from kombu import compression as kombu_compression

from celery_platform._serialization import compression


@pytest.mark.parametrize("kind", sorted(compression.DECOMPRESSORS))
def test_each_codec_is_bounded(kind: str) -> None:
    if kind not in kombu_compression._encoders:
        pytest.skip(f"kombu has no {kind} here")
    pack = kombu_compression._encoders[kind]
    most = 2**20
    assert compression.decompress(pack(b"x" * most), kind, most) == b"x" * most
    for packed in (pack(b"x" * (most + 1)), pack(b"x" * 2**24)):
        with pytest.raises(ValueError, match="exceeds the size limit of 1048576 bytes"):
            compression.decompress(packed, kind, most)
    with pytest.raises(ValueError, match="is truncated"):
        compression.decompress(pack(b"text" * 99)[:-5], kind, most)


def test_results_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(compression, "MAX_RESULT_SIZE", 2**20)
    monkeypatch.setattr(kombu_compression, "_decoders", dict(kombu_compression._decoders))
    compression.limit_result_size()
    assert kombu_compression.decompress(zlib.compress(b"x" * 2**20), "gzip") == b"x" * 2**20
    with pytest.raises(ValueError, match="exceeds the size limit"):
        kombu_compression.decompress(zlib.compress(b"x" * (2**20 + 1)), "gzip")
