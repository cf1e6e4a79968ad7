"""A migration reads plain Celery's messages in pages. tests/integration/test_plain_celery.py uses a real Redis."""

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.migration.plain_redis import in_pages


@pytest.mark.parametrize(("size", "longest"), [(10, 200), (100_000, 2), (500_000, 1)])
def test_pages_are_shorter_for_larger_messages(size, longest):
    message, ranges = b"x" * size, []

    def read(start, stop):
        ranges.append(range(start, stop))
        return [message] * (stop - start)

    assert len(list(in_pages(read, 1000))) == 1000
    assert [position for positions in ranges for position in positions] == list(range(1000))
    assert max(map(len, ranges)) == longest
