---
__celery_flower_gone:
  - {name: flower*.service, state: absent}
  - {name: celery-platform-flower*.service, state: absent}
# First parts of its paths (flower/urls.py, 2.2.0).
__celery_flower_pages: [api, broker, healthcheck, login, logout, metrics, static, task, tasks, worker, workers]
# What celery_flower_options may not set: it has a variable, or what is promised stands on it.
__celery_flower_owned_options:
  [address, auth, auth_provider, basic_auth, broker_api, ca_certs, certfile, conf, cookie_secret, db, debug, keyfile, max_tasks,
   oauth2_key, oauth2_redirect_uri, oauth2_secret, persistent, port, read_only, unix_socket, url_prefix, xheaders]
