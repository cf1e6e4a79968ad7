---
profile: production
offline: true
enable_list: [no-log-password, no-same-owner]
# The collection is installed from Git or a tarball, and is not published on Galaxy.
skip_list: ["galaxy[no-repository]"]
# The last ones come and go while scenarios run beside this; .gitignore holds only in its own folder here.
exclude_paths:
  - .ansible/
  - .venv/
  - collections/
  - .lab/
  - molecule/*/inventory/lab.yml
  - molecule/*/inventory/**/vault.yml
  - molecule/*/inventory/**/test_*.yml
