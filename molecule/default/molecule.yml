---
# The quickstart inventory itself, with short limits: see inventory/group_vars/all/test.yml.
# The steps `idempotence` and `check` test these rows of docs/reference/promises.md:
# promise: `site.yml` runs a second time
# promise: `site.yml` runs with `--check`
ansible:
  playbooks:
    converge: ${MOLECULE_SCENARIO_DIRECTORY}/converge.yml
