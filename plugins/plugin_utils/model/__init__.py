"""The model of a deployment: everything that the roles derive from the inventory. It does not import Ansible.

`Deployment` has one section per role. docs/explanation/architecture.md explains how tasks and templates read it.

Attributes are computed on first use, and model_store.py caches them while the variables that they read are unchanged. Secrets are never
cached. Neither are values in a user's own plays, because any of their tasks may change a setting. A test can replace an attribute:
`-e '{"__model_overrides": {"redis.data": "/tmp/data"}}'`.

Computed settings stay settings. The default of `celery_app_broker_url` is `__celery_app.default_broker_url`, and the model reads the
setting, so an override applies everywhere.

For example, the application's Redis password, `celery_app_redis_password`, refers to a variable in the vault. Preflight checks it against
the role's meta/argument_specs.yml and meta/rules.yml. It then takes two paths:

- To the workers. `celery_app_broker_password` defaults to it, and becomes `Client.broker_password` in `__celery_app.revision_credentials`.
  celery_app/tasks/configure.yml writes credentials/broker_password, services.conf.j2 passes that file with `LoadCredential=`, and
  celery_platform/settings/sources.py reads it.
- To Redis. `Site.application_accounts` refers to it, and it becomes `Account.login` in `__redis.acl_users`. redis/templates/acl.j2 renders
  its SHA-256, and the module `redis_prepare` writes the ACL file that Redis loads.
"""
