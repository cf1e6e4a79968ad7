"""The registry of operations, and their plans and reports as functions of plain data.

A playbook gathers facts, calls a function of the operation's module through the action `_operation`, applies the plan and shows the
report. `registry` and `options` import only the standard library, because `celery-stack` loads them without Ansible.

For `celery-stack rollback`, the steps are:

1. Command. celery_stack/ turns the options that registry.py declares into variables, and runs playbooks/operations/rollback.yml.
2. Gather. The modules `deploy_lock` and `celery_releases` lock the deployment, and list the revisions on each host.
3. Plan. `plan` in rollback.py chooses a release, and the hosts to drain because they lack it, or refuses.
4. Check. roles/celery_app/tasks/check.yml and playbooks/stored_data.yml confirm that the revision starts and can read the waiting tasks.
5. Apply. roles/celery_app/tasks/activate.yml switches to the revision, one host at a time.
6. Report. `report` in rollback.py describes the result.

A plan receives validated options and plain data, and raises `RefusedError` to stop. `replace-ca` and `move-broker` are sequences of
deploys, without a plan.
"""
