---
# The quickstart inventory itself, with short limits: see inventory/group_vars/all/test.yml. The last release deploys it first.
ansible:
  env:
    # The other scenarios run the collection's modules through the agent.
    CELERY_PLATFORM_AGENT: "no"
  playbooks:
    prepare: ${MOLECULE_SCENARIO_DIRECTORY}/prepare.yml
    converge: ${MOLECULE_SCENARIO_DIRECTORY}/converge.yml
scenario:
  test_sequence: [destroy, create, prepare, converge, idempotence, verify, destroy]
