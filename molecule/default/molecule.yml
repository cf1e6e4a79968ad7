---
# The quickstart inventory itself, with short limits: see inventory/group_vars/all/test.yml.
# With TEST_UPGRADE=yes, the last release deploys it first, and the collection's tarball upgrades it. That needs the Git history.
ansible:
  env:
    # The other scenarios run the collection's modules through the agent. So do this scenario's tests, because it is quicker.
    CELERY_PLATFORM_AGENT: "no"
  playbooks:
    prepare: ${MOLECULE_SCENARIO_DIRECTORY}/prepare.yml
    converge: ${MOLECULE_SCENARIO_DIRECTORY}/converge.yml
verifier:
  env: {CELERY_PLATFORM_AGENT: "yes"}
scenario:
  test_sequence: [destroy, create, prepare, converge, idempotence, verify, destroy]
