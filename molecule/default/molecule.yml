---
# The quickstart inventory itself, with short limits: see inventory/group_vars/all/test.yml.
ansible:
  playbooks:
    converge: ${MOLECULE_SCENARIO_DIRECTORY}/converge.yml
