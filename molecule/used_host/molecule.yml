---
# A host on which a team already runs Redis, Celery, Flower and nginx. The tests deploy, because the first run must be refused.
ansible:
  playbooks:
    prepare: ${MOLECULE_SCENARIO_DIRECTORY}/prepare.yml
scenario:
  test_sequence: [destroy, create, prepare, verify, destroy]
