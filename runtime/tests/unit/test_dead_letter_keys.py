"""The storage keys of dead letters."""

from celery_platform._dead_letters.model import Original, unreadable_letter


def test_digest_is_the_same_as_in_stored_keys():
    headers = {"id": "a", "retries": 2, "redelivered": True, "eta": "2027-01-01", "origin": "x", "expires": None, "task": "t"}
    content = {"body": b"[]", "content_type": "application/json", "content_encoding": "utf-8"}
    original = Original(queue="q", exchange="q", routing_key="q", headers=headers, properties={"priority": 1}, **content)

    # Computed by version 0.9.0.
    assert original.digest == "921b4bd249e9f260f8c4c1dcf89818aa"


def test_dead_letter_is_shown_under_its_key_if_its_task_id_is_ambiguous():
    content = {"body": b"[]", "content_type": None, "content_encoding": None}
    original = Original(queue="q", exchange="q", routing_key="q", headers={"id": "a"}, properties={}, **content)
    letter = unreadable_letter(original, ValueError())

    assert [letter.shown_as(id).id for id in ("a", letter.key)] == ["a", f"a~{original.digest}"]
