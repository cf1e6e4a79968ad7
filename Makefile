# Celery Platform. `make help` lists the targets.
ENV  ?= quickstart
ARGS ?=

INVENTORY := inventories/$(ENV)
# What to type after a target to choose the same inventory again.
SITE = $(if $(filter inventories/$(ENV),$(INVENTORY)),ENV=$(ENV),INVENTORY=$(INVENTORY))
PYTHON ?= python3
VENV   := .venv
BIN    := $(VENV)/bin
PLAY   := $(BIN)/ansible-playbook -i $(INVENTORY)
LAB    := .lab/$(subst /,-,$(INVENTORY))
LOG    := $(LAB)/deploy.log
SSH    := ssh -F $(LAB)/ssh_config
WORKER  = $(shell $(BIN)/ansible -i $(INVENTORY) --list-hosts 'celery_worker[0]' | awk 'END {print $$1}')
export ANSIBLE_CONFIG := $(CURDIR)/ansible.cfg
# macOS ends processes that fork, as Ansible does, without it.
export OBJC_DISABLE_INITIALIZE_FORK_SAFETY := YES
# A line for each part of a run, or, without parts, only what it shows; all else is in the log. No inventory has all groups.
SHOW   := ANSIBLE_STDOUT_CALLBACK=progress ANSIBLE_HOST_PATTERN_MISMATCH=ignore
ASK    := CELERY_PLATFORM_PARTS=no $(SHOW) $(PLAY)
DEPLOY := ANSIBLE_LOG_PATH=$(LOG) $(SHOW) $(PLAY)
STARTED := $(shell date +%s)
# Print a part as the callback plugin does: $(call part,name,start)
part    = printf '%-52s %10s s\n' '$(1)' $$(($$(date +%s) - $(2)))

.DEFAULT_GOAL := help
.PHONY: help deploy demo status dead-letters releases rollback drain undrain backup restore rotate replace-ca upgrade drill compose ssh environment secrets vendor destroy lab-snapshot lab-restore test packages debian-packages lint unit coverage molecule test-all drills bench bench-converge bench-scale docs clean

help: ## List the targets
	@awk -F ':.*## ' '/^##@ / {print "\n" substr($$0, 5)} /^[a-z-]+:.*## / {printf "  make %-15s%s\n", $$1, $$2}' Makefile
	@printf '\nENV=<name> chooses inventories/<name> (now: $(ENV)). ARGS=… goes to ansible-playbook.\n'

##@ Set up
environment: $(VENV)/controller ## Create inventories/<ENV> from an example (FROM=production, quickstart, compose)
	@$(BIN)/ansible-playbook -i localhost, playbooks/operations/create_environment.yml

secrets: $(VENV)/controller ## Generate the secrets that ENV lacks
	@test -d inventories/$(ENV) || { echo "There is no inventories/$(ENV)." >&2; exit 2; }
	@$(BIN)/ansible-playbook -i localhost, playbooks/operations/generate_secrets.yml -e secrets_inventory=$(CURDIR)/inventories/$(ENV) $(ARGS)

# What was deployed is shown also if it does not work.
deploy: $(VENV)/controller ## Install everything in ENV; start its lab hosts first
	@umask 077 && mkdir -p $(LAB) && : > $(LOG)
	@$(DEPLOY) playbooks/lab.yml $(ARGS)
	@$(DEPLOY) site.yml $(ARGS)
	@wrong=0; echo; \
	  if [ -f $(LAB)/ssh_config ]; then $(ASK) playbooks/operations/demo.yml $(ARGS) || wrong=1; echo; fi; \
	  $(ASK) playbooks/operations/status.yml $(ARGS) || wrong=1; \
	  echo; echo "What to type next:"; \
	  if [ -f $(LAB)/ssh_config ]; then echo "  make ssh $(SITE)          a shell on $(WORKER); there: celery-exec celery inspect active"; fi; \
	  echo "  make deploy $(SITE)       again, after a change in $(INVENTORY)"; \
	  if [ -f $(LAB)/ssh_config ]; then echo "  make destroy $(SITE)      remove the lab's hosts"; fi; \
	  seconds=$$(($$(date +%s) - $(STARTED))); echo; \
	  echo "Deployed in $$((seconds / 60)) min $$((seconds % 60)) s. All that Ansible said: $(LOG)"; exit $$wrong

demo: $(VENV)/controller ## Send tasks through all queues and show their results
	@$(ASK) playbooks/operations/demo.yml $(ARGS)

compose: INVENTORY = inventories/$(if $(filter file,$(origin ENV)),compose,$(ENV))
compose: $(VENV)/controller ## Run an application and its broker in containers
	@umask 077 && mkdir -p .lab/compose
	@ANSIBLE_LOG_PATH=.lab/compose/run.log $(SHOW) $(BIN)/ansible-playbook -i $(INVENTORY) playbooks/operations/compose.yml $(ARGS)

ssh: ## Open a shell on a lab host (HOST=)
	@[ -f $(LAB)/ssh_config ] || { echo "No lab of $(INVENTORY) runs on this machine: make deploy $(SITE)" >&2; exit 1; }
	@$(SSH) $(or $(HOST),$(WORKER))

vendor: $(VENV)/controller ## Gather packages for hosts without a network
	@$(SHOW) $(PLAY) playbooks/operations/vendor.yml $(ARGS)

destroy: $(VENV)/controller ## Remove the lab hosts of ENV
	@$(SHOW) $(BIN)/ansible-playbook -i localhost, playbooks/lab.yml \
	  -e lab_state=absent -e lab_inventory=$(abspath $(INVENTORY)) $(ARGS)

##@ Operate
status: $(VENV)/controller ## Show services, queues and problems; fail if there are any (FORMAT=json)
	@$(ASK) playbooks/operations/status.yml $(if $(FORMAT),-e status_format=$(FORMAT)) $(ARGS)

dead-letters: $(VENV)/controller ## List tasks that failed for good (DO='replay ID', show, purge; APP=)
	@$(ASK) playbooks/operations/dead_letters.yml $(if $(DO),-e "{dead_letters_do: '$(DO)'}") $(if $(APP),-e dead_letters_application=$(APP)) $(ARGS)

releases: $(VENV)/controller ## List the releases that hosts keep
	@$(ASK) playbooks/operations/releases.yml $(ARGS)

rollback: $(VENV)/controller ## Switch to the previous release (TO=<release>, APP=)
	@$(SHOW) $(PLAY) playbooks/operations/rollback.yml $(if $(TO),-e rollback_to=$(TO)) $(if $(APP),-e rollback_application=$(APP)) $(ARGS)

drain: $(VENV)/controller ## Let HOST finish its tasks and take no more
	@$(ASK) playbooks/operations/drain.yml $(if $(HOST),--limit=$(HOST)) $(ARGS)

undrain: $(VENV)/controller ## Let HOST take tasks again
	@$(ASK) playbooks/operations/drain.yml -e drain_state=active $(if $(HOST),--limit=$(HOST)) $(ARGS)

backup: $(VENV)/controller ## Save what Redis holds, encrypted, into backups/<ENV>
	@$(ASK) playbooks/operations/backup.yml $(ARGS)

restore: $(VENV)/controller ## Load the last backup into an empty Redis (FILE=)
	@$(SHOW) $(PLAY) playbooks/operations/restore.yml $(if $(FILE),-e redis_restore_file=$(abspath $(FILE))) $(ARGS)

rotate: $(VENV)/controller ## Replace passwords and keys without downtime (SECRETS=<glob>,…)
	@$(SHOW) $(PLAY) playbooks/operations/rotate_secrets.yml $(if $(SECRETS),-e 'rotate_names=$(SECRETS)') $(ARGS)

replace-ca: $(VENV)/controller ## Replace the private CA and all certificates without downtime
	@$(SHOW) $(PLAY) playbooks/operations/replace_ca.yml $(ARGS)

upgrade: $(VENV)/controller ## Upgrade Debian's packages host by host
	@$(SHOW) $(PLAY) playbooks/operations/upgrade.yml $(ARGS)

drill: $(VENV)/drill ## Break something while tasks flow, and write a report (FAULT=)
	@$(ASK) playbooks/operations/drill.yml $(if $(FAULT),-e drill_fault=$(FAULT)) $(if $(SURE),-e drill_sure=$(SURE)) $(ARGS)

##@ Develop
lab-snapshot: $(VENV)/controller ## Take a snapshot of the lab hosts
	@$(DEPLOY) playbooks/lab.yml -e lab_state=saved $(ARGS)

lab-restore: $(VENV)/controller ## Restore that snapshot, in seconds
	@$(DEPLOY) playbooks/lab.yml -e lab_state=restored $(ARGS)

# The longest first: on two cores, each of them waits half of its time, for a server or for time to pass.
TWO_AT_A_TIME = $(MAKE) --no-print-directory --jobs=2 --output-sync=target --old-file=packages
test: ## Run what CI runs
	@$(MAKE) --no-print-directory --jobs=2 packages
	@$(TWO_AT_A_TIME) scenario-lab-trixie unit scenario-default-bookworm lint

lint: $(VENV)/test ## Run linters and type checks
	$(BIN)/yamllint --strict .
	$(BIN)/ansible-lint --offline
	$(BIN)/ruff check . && $(BIN)/ruff format --check .
	cd runtime && ../$(BIN)/mypy

# Debian's packages that tests need on this machine: servers and tools that they start, among them openssl for certificates and
# promtool for alert rules, and a browser, which is told the lab's authority (certutil). Installed as if systemd were away, so that
# the packages' own services do not start.
PACKAGES := age redis-server rabbitmq-server openssl prometheus prometheus-alertmanager nginx logrotate openssh-client \
            chromium chromium-driver libnss3-tools
packages: debian-packages $(VENV)/test

debian-packages:
	@dpkg-query --show $(PACKAGES) >/dev/null 2>&1 || { echo "Installing what the tests start …"; apt-get update -qq && \
	  SYSTEMD_OFFLINE=1 DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $(PACKAGES) >/dev/null; }

unit: packages ## Run the unit tests
# Three on two cores: half of the time they wait, for a server or for time to pass.
	$(BIN)/pytest -q --numprocesses=3 --dist=loadfile

coverage: packages ## Report the test coverage of the runtime package
	@mkdir -p .lab/coverage
	COVERAGE_FILE=$(CURDIR)/.lab/coverage/data $(BIN)/coverage run -m pytest -q $(or $(ARGS),runtime/tests)
	COVERAGE_FILE=$(CURDIR)/.lab/coverage/data $(BIN)/coverage combine --quiet
	COVERAGE_FILE=$(CURDIR)/.lab/coverage/data $(BIN)/coverage report --fail-under=90

molecule: scenario-default-bookworm scenario-lab-trixie ## Test the quickstart on Debian 12 and the lab on Debian 13

# scenario-<name>-<release>
scenario-%: packages
	@PATH="$(CURDIR)/$(BIN):$$PATH" molecule/run $(subst -,:,$*)

# What passed is not run again until a file changes: a run that was interrupted goes on. On Debian 12, the lab runs without slow tests.
test-all: packages ## Run all tests, and the lab on both releases (hours); goes on where it was interrupted
	@$(TWO_AT_A_TIME) --keep-going $(addprefix .lab/passed/,scenario-lab-trixie unit scenario-default-trixie \
	  scenario-managed-trixie scenario-next_debian-bookworm scenario-applications-trixie scenario-producer-trixie scenario-monitoring_proxy-trixie \
	  scenario-container-trixie scenario-celery_app-trixie redises lint scenario-lab-bookworm)

.lab/passed/%: $(shell git ls-files 2>/dev/null || echo always) | packages
	@TEST_ALL=$(if $(filter scenario-lab-bookworm,$*),,yes) $(MAKE) --no-print-directory --old-file=packages $*
	@mkdir -p $(@D) && touch $@

# A scenario's generated inventory is one, so its two releases run one after the other.
.PHONY: always redises
.lab/passed/scenario-lab-bookworm: | .lab/passed/scenario-lab-trixie

redises: packages
	@PATH="$(CURDIR)/$(BIN):$$PATH"; first=0; molecule/run redis:bookworm || first=1; \
	REDIS_IMPLEMENTATION=valkey molecule/run redis:trixie && exit $$first

DRILLS := molecule/lab/inventory
drills: packages ## Break a lab again and again under load (hours)
	@rm -f .lab/drills.txt $(DRILLS)/group_vars/all/test_moved.yml
	$(BIN)/ansible-playbook -i $(DRILLS) playbooks/lab.yml
	$(BIN)/ansible-playbook -i $(DRILLS) site.yml
	DRILLS=full $(BIN)/pytest -v --ansible-inventory=$(DRILLS) --connection=ansible molecule/lab/tests; \
	  passed=$$?; cat .lab/drills.txt; $(BIN)/ansible-playbook -i $(DRILLS) playbooks/lab.yml -e lab_state=absent; exit $$passed

bench: packages $(VENV)/drill ## Compare tasks a second and latency with other libraries
	$(BIN)/python bench/peers.py

bench-converge: $(VENV)/test ## Time a run that changes nothing on six hosts
	$(BIN)/ansible-playbook -i $(DRILLS) playbooks/lab.yml
	$(BIN)/ansible-playbook -i $(DRILLS) site.yml
	@$(BIN)/python bench/converge.py $(DRILLS); wrong=$$?; $(BIN)/ansible-playbook -i $(DRILLS) playbooks/lab.yml -e lab_state=absent; exit $$wrong

bench-scale: packages ## Time runs on 2, 12 and 40 hosts with workers (half an hour)
	@$(BIN)/python bench/scale.py

docs: $(VENV)/test ## Generate the tables of variables and settings, and the dashboards
	@for role in roles/*/; do $(BIN)/aar-doc --output-template docs/role-variables.md.j2 $$role markdown; done
	@PYTHONPATH=plugins $(BIN)/python docs/runtime_settings.py
	@$(BIN)/python docs/all_settings.py
	@$(BIN)/python roles/dashboards/dashboards.py

# Other checkouts may use an image that was built here: it is kept as long as one of their hosts does.
clean: $(VENV)/controller ## Remove labs, images, virtual environment and caches of this checkout
	@if command -v podman >/dev/null; then \
	  podman ps --all --filter label=celery-lab --format '{{index .Labels "celery-lab"}}' | sort -u | grep '^$(CURDIR)/' | \
	    while read -r inventory; do $(MAKE) --no-print-directory destroy INVENTORY=$$inventory </dev/null || exit; done || exit; \
	  for image in $$(podman images --quiet --filter label=celery-lab-built-by=$(CURDIR) | sort -u); do \
	    podman image rm $$image >/dev/null 2>&1 || echo "Kept the image $$image, which another checkout's lab uses."; done; fi
	@for project in .lab/compose/*/compose; do [ ! -x "$$project" ] || $$project down --volumes; done
	rm -rf $(VENV) .lab .ansible .pytest_cache .ruff_cache .mypy_cache

# --no-compile: Python compiles a module when it is first used. To compile all of Ansible took two thirds of the time. But where Python
# may not keep what it compiles, as in many CI images, each process would compile all that it imports again.
PIP_INSTALL = $(BIN)/pip install --quiet --disable-pip-version-check $(if $(PYTHONDONTWRITEBYTECODE),--compile,--no-compile)
$(VENV)/controller: requirements.txt
	@test -x $(BIN)/python || { $(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || \
	  { echo "Ansible needs Python 3.11 or later, and this is $$($(PYTHON) --version). To use another one, add to what you typed: PYTHON=python3.12" >&2; exit 1; }; \
	  $(PYTHON) -m venv $(VENV); }
	@echo "Installing Ansible into $(VENV) …"
	@$(PIP_INSTALL) -r requirements.txt
	@$(call part,Install Ansible on this machine,$(STARTED))
	@touch $@

$(VENV)/drill: requirements-drill.txt $(VENV)/controller
	@echo "Installing what draws plots into $(VENV) …"
	@$(PIP_INSTALL) -r requirements-drill.txt
	@touch $@

$(VENV)/test: requirements-test.txt $(VENV)/controller
	@echo "Installing the test tools into $(VENV) …"
	@$(PIP_INSTALL) -r requirements-test.txt
	@touch $@
