---
# The Django project in tests/projects, with the inventory that `celery-stack init --lab` writes for it. molecule/run calls ./set-up first.
# The steps `idempotence` and `check` test these rows of docs/reference/promises.md:
# promise: `site.yml` runs a second time
# promise: `site.yml` runs with `--check`
ansible:
  executor:
    args:
      ansible_playbook:
        - --inventory=${MOLECULE_PROJECT_DIRECTORY}/.lab/django/shop/celery-stack/inventory
verifier:
  options:
    ansible-inventory: ${MOLECULE_PROJECT_DIRECTORY}/.lab/django/shop/celery-stack/inventory
