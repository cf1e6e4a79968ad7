---
# The Django project in tests/projects on Python 3.15, with the inventory that `celery-stack init --lab` writes for it.
# The steps `idempotence` and `check` test these rows of docs/reference/promises.md:
# promise: `site.yml` runs a second time
# promise: `site.yml` runs with `--check`
ansible:
  env:
    # The inventory does not exist before the first `create`.
    ANSIBLE_INVENTORY_ANY_UNPARSED_IS_FAILED: "false"
  playbooks:
    # Ansible reads the inventory when it starts, so writing the inventory and starting its host are separate steps.
    create: ${MOLECULE_SCENARIO_DIRECTORY}/create.yml
    prepare: ${MOLECULE_PROJECT_DIRECTORY}/playbooks/lab.yml
  executor:
    args:
      ansible_playbook:
        - --inventory=${MOLECULE_PROJECT_DIRECTORY}/.lab/django/shop/celery-stack/inventory
verifier:
  options:
    ansible-inventory: ${MOLECULE_PROJECT_DIRECTORY}/.lab/django/shop/celery-stack/inventory
scenario:
  test_sequence: [destroy, create, prepare, check, converge, idempotence, verify, destroy]
