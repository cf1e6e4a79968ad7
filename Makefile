# Celery Platform. `make help` lists the targets.
ENV  ?= quickstart
ARGS ?=

# Make would expand a $ in these values. They are used as typed.
$(foreach name,ABANDON AGAIN ARGS APP DO FAULT FILE FORMAT FROM HOST KEEP_RELEASE MERGE NEXT ORIGIN PAUSE QUEUE REASON SECRETS SURE TO,$(eval override $(name) := $$(value $(name))))
space := $() $()
tab   := $()	$()
comma := ,
define newline


endef
# $(call quote,text): one word for the shell.
quote    = '$(subst ','\'',$(1))'
# $(call literal,text): JSON for a string that Ansible does not split, convert or template.
literal  = {"__ansible_unsafe":"$(subst $(newline),\n,$(subst $(tab),\t,$(subst ",\",$(subst \,\\,$(1)))))"}
# $(call extra,name,text): an Ansible variable with that string; nothing if the text is empty.
extra    = $(if $(2),-e $(call quote,{"$(1)": $(call literal,$(2))}))
# $(call list,name,text): the same for a comma-separated list.
list     = $(if $(2),-e $(call quote,{"$(1)": [$(subst $(space),$(comma),$(foreach item,$(subst $(comma), ,$(2)),$(call literal,$(item))))]}))
# $(call switch,name,OPTION): the same for a boolean. A typo must not count as "no".
switch   = $(if $($(2)),-e '{"$(1)": $(if $(filter yes true,$($(2))),true,$(if $(filter no false,$($(2))),false,$(error $(2) must be yes or no)))}')
# $(call path,text): expands a leading ~/, which not every shell does in NAME=~/x.
path     = $(subst <start>,,$(subst <start>~/,$(HOME)/,<start>$(1)))
# $(call absolute,path): abspath for a path that may contain spaces.
absolute = $(subst <tab>,$(tab),$(subst <space>,$(space),$(abspath $(subst $(tab),<tab>,$(subst $(space),<space>,$(1))))))

# INVENTORY= names a folder or a hosts file, and wins over ENV=.
ifeq ($(origin INVENTORY),command line)
override INVENTORY := $(call path,$(value INVENTORY))
SITE = INVENTORY=$(if $(word 2,$(INVENTORY)),$(call quote,$(INVENTORY)),$(INVENTORY))
else
IGNORED_INVENTORY := $(if $(filter file,$(origin ENV)),$(value INVENTORY))
INVENTORY := inventories/$(value ENV)
# What to type after a target to choose the same inventory again.
SITE = ENV=$(value ENV)
endif
# The inventory's folder, relative to this one where realpath can tell, as roles/lab names it.
FOLDER := $(shell folder=$(call quote,$(INVENTORY)); [ ! -f "$$folder" ] || folder=$$(dirname -- "$$folder"); \
  realpath --canonicalize-missing --no-symlinks --relative-to=. -- "$$folder" 2>/dev/null || printf %s "$$folder")
# The name of an inventory file that may share its folder with other environments.
NAMED := $(shell file=$(call quote,$(INVENTORY)); [ ! -f "$$file" ] || basename -- "$$file" | grep -Ev '^(hosts|inventory)(\.(ya?ml|ini|json|toml|py|sh))?$$')
# A lab's addresses are in a file of their own, which Ansible does not read if it is given only the hosts file.
FILE_LAB   = $(if $(NAMED),$(shell ls -- $(call quote,$(FOLDER)/.$(NAMED).lab.yml) 2>/dev/null))
# The folder's lab may belong to another environment.
FOLDER_LAB = $(shell file=$(call quote,$(INVENTORY)); lab=$(call quote,$(FOLDER)/lab.yml); owner=$$(sed -n 's/^. Inventory: //p' "$$lab" 2>/dev/null); \
  [ -f "$$file" ] $(if $(NAMED),&& { [ "$$owner" = $(call quote,$(NAMED)) ] || { [ -z "$$owner" ] && grep -qw lab "$$file"; }; }) && \
  grep -ls '^. Written by .make deploy. ' "$$lab")
LAB_HOSTS  = $(or $(FILE_LAB),$(FOLDER_LAB))
SOURCES = -i $(call quote,$(INVENTORY))$(if $(LAB_HOSTS), -i $(call quote,$(LAB_HOSTS)))
PYTHON ?= python3
VENV   := .venv
BIN    := $(VENV)/bin
PLAY    = $(BIN)/ansible-playbook $(SOURCES)
STATE  := $(call quote,.lab/$(subst /,-,$(if $(NAMED),$(if $(filter .,$(FOLDER)),,$(FOLDER)/)$(NAMED),$(FOLDER))))
LAB     = $(if $(and $(NAMED),$(if $(FILE_LAB),,$(FOLDER_LAB))),$(call quote,.lab/$(subst /,-,$(FOLDER))),$(STATE))
LOG    := $(STATE)/deploy.log
SSH     = ssh -F $(LAB)/ssh_config
# Listing hosts reads no variables, so it must not ask for the vault password.
WORKER  = $(shell ANSIBLE_ASK_VAULT_PASS=false $(BIN)/ansible $(SOURCES) --list-hosts 'celery_worker[0]' | awk 'END {print $$1}')
export ANSIBLE_CONFIG := $(CURDIR)/ansible.cfg
ifdef ANSIBLE_COLLECTIONS_PATH
export ANSIBLE_COLLECTIONS_PATH := $(CURDIR)/collections:$(ANSIBLE_COLLECTIONS_PATH)
endif
# macOS ends processes that fork, as Ansible does, without it.
export OBJC_DISABLE_INITIALIZE_FORK_SAFETY := YES
# A line for each part of a run, or, without parts, only what it shows; all else is in the log. No inventory has all groups.
SHOW   := ANSIBLE_STDOUT_CALLBACK=progress ANSIBLE_HOST_PATTERN_MISMATCH=ignore
ASK     = CELERY_PLATFORM_PARTS=no $(SHOW) $(PLAY)
DEPLOY  = ANSIBLE_LOG_PATH=$(LOG) $(SHOW) $(PLAY)
STARTED := $(shell date +%s)
# Print a part as the callback plugin does: $(call part,name,start)
part    = printf '%-52s %10s s\n' '$(1)' $$(($$(date +%s) - $(2)))

.DEFAULT_GOAL := help
.PHONY: help inventory lab-hosts deploy demo status dead-letters pause resume backlog periodic limits history unlock discard releases rollback drain undrain backup restore rotate create-ca replace-ca upgrade drill compose ssh environment secrets vendor destroy migrate clean

help: ## List the targets
	@awk -F ':.*## ' '/^##@ / {print "\n" substr($$0, 5)} /^[a-z-]+:.*## / {printf "  make %-15s%s\n", $$1, $$2}' $(MAKEFILE_LIST)
	@printf '\nENV=<name> selects inventories/<name>. INVENTORY=<path> selects any directory or hosts file (current: %s).\n' $(call quote,$(INVENTORY))
	@echo 'ARGS=… is passed to ansible-playbook.'

secrets lab-hosts demo compose vendor status dead-letters discard releases rollback drain undrain backup restore rotate create-ca replace-ca upgrade drill migrate \
  pause resume backlog periodic limits history unlock lab-snapshot lab-restore ssh destroy: inventory
# A lab can be destroyed after its inventory was deleted.
inventory:
	@[ -z $(call quote,$(IGNORED_INVENTORY)) ] || \
	  { echo 'The INVENTORY environment variable has no effect. Pass it as an argument: make <target> INVENTORY=… or ENV=…' >&2; exit 2; }
	@[ $(if $(filter destroy,$(MAKECMDGOALS)),-n,-e) $(call quote,$(INVENTORY)) ] || \
	  { printf 'The inventory %s does not exist.\n' $(call quote,$(INVENTORY)) >&2; exit 2; }

##@ Set up
environment: $(VENV)/controller ## Create inventories/<ENV> from an example (FROM=production, quickstart, compose)
	@[ '$(origin INVENTORY)' = file ] || { echo 'This target creates inventories/<name>. Use ENV=<name>, not INVENTORY=.' >&2; exit 2; }
	@ENV=$(call quote,$(if $(filter file,$(origin ENV)),,$(value ENV))) FROM=$(call quote,$(FROM)) \
	  $(BIN)/ansible-playbook -i localhost, playbooks/operations/create_environment.yml

secrets: $(VENV)/controller ## Generate missing secrets for ENV
	@$(BIN)/ansible-playbook -i localhost, playbooks/operations/generate_secrets.yml \
	  $(call extra,secrets_inventory,$(call absolute,$(FOLDER))) $(call extra,__secrets_source,$(call absolute,$(INVENTORY))) $(ARGS)

create-ca: $(VENV)/controller ## Create the private CA in advance, for deploys from CI (NEXT=yes before replace-ca)
	@$(ASK) playbooks/operations/create_ca.yml $(call switch,pki_next_ca,NEXT) $(ARGS)

# A target of its own, so that LAB_HOSTS is evaluated again afterwards.
lab-hosts: LAB_HOSTS = $(if $(NAMED),$(FILE_LAB),$(FOLDER_LAB))
lab-hosts: $(VENV)/controller
	@umask 077 && mkdir -p $(STATE) && : > $(LOG)
	@$(DEPLOY) playbooks/lab.yml $(call switch,site_keep_release,KEEP_RELEASE) $(ARGS)

# A deploy runs several playbooks, and each would ask for the passwords again. The script asks once, then repeats this target.
# Ansible's configuration can request the prompt too.
ASK_VAULT := $(if $(filter 1 on On true True TRUE yes Yes,$(or $(ANSIBLE_ASK_VAULT_PASS),$(shell sed -n 's/^ask_vault_pass *[=:]//p' ansible.cfg 2>/dev/null))),-J)
PROMPTS := $(ASK_VAULT) $(filter --ask-% %@prompt --vault-id=prompt prompt,$(subst ',,$(subst ",,$(ARGS)))) \
  $(foreach flag,J K k,$(findstring $(flag),$(filter-out --%,$(filter -%,$(ARGS)))))
ifneq ($(strip $(PROMPTS)),)
deploy: $(VENV)/controller inventory
	@ANSIBLE_ASK_VAULT_PASS=false $(BIN)/python scripts/ask_once.py $(MAKE) deploy $(ARGS) $(ASK_VAULT)
else
# What was deployed is shown also if it does not work.
deploy: lab-hosts ## Deploy all services to ENV, starting its lab hosts if it has any (KEEP_RELEASE=yes, ABANDON=<application>,…)
	@$(DEPLOY) site.yml $(call switch,site_keep_release,KEEP_RELEASE) $(call list,site_abandon_data,$(ABANDON)) $(ARGS)
	@wrong=0; site=$(call quote,$(SITE)); echo; \
	  if [ -f $(LAB)/ssh_config ]; then $(ASK) playbooks/operations/demo.yml $(ARGS) || wrong=1; echo; fi; \
	  $(ASK) playbooks/operations/web_pages.yml playbooks/operations/status.yml -e status_strict=false $(ARGS) || wrong=1; \
	  echo; echo "Next steps:"; \
	  if [ -f $(LAB)/ssh_config ]; then echo "  make ssh $$site          open a shell on $(if $(shell [ -f $(LAB)/ssh_config ] && echo lab),$(WORKER)), then try: celery-exec celery inspect active"; fi; \
	  echo "  make deploy $$site       redeploy after you edit "$(call quote,$(INVENTORY)); \
	  if [ -f $(LAB)/ssh_config ]; then echo "  make destroy $$site      remove the lab hosts"; fi; \
	  seconds=$$(($$(date +%s) - $(STARTED))); echo; \
	  echo "Deployed in $$((seconds / 60)) min $$((seconds % 60)) s. Full Ansible log: "$(LOG); exit $$wrong
endif

demo: $(VENV)/controller ## Send tasks through all queues and show their results
	@$(ASK) playbooks/operations/demo.yml $(ARGS)

ifeq ($(origin INVENTORY),file)
compose: INVENTORY = inventories/$(if $(filter file,$(origin ENV)),compose,$(value ENV))
endif
compose: $(VENV)/controller ## Run an application and its broker in containers
	@umask 077 && mkdir -p .lab/compose
	@ANSIBLE_LOG_PATH=.lab/compose/run.log $(SHOW) $(PLAY) playbooks/operations/compose.yml $(ARGS)

ssh: ## Open a shell on a lab host (HOST=)
	@[ -f $(LAB)/ssh_config ] || { echo $(call quote,The lab $(INVENTORY) is not running on this machine. Start it with: make deploy $(SITE)) >&2; exit 1; }
	@$(SSH) -- $(call quote,$(or $(HOST),$(WORKER)))

vendor: $(VENV)/controller ## Download packages for hosts without internet access
	@$(SHOW) $(PLAY) playbooks/operations/vendor.yml $(ARGS)

destroy: $(VENV)/controller ## Remove the lab hosts of ENV
	@$(SHOW) $(BIN)/ansible-playbook -i localhost, playbooks/lab.yml \
	  -e lab_state=absent $(call extra,lab_inventory,$(call absolute,$(FOLDER)$(if $(NAMED),/$(NAMED)))) $(ARGS)

##@ Operate
status: $(VENV)/controller ## Show services, queues and problems; fail if there are any (FORMAT=json)
	@$(ASK) playbooks/operations/status.yml $(call extra,status_format,$(FORMAT)) $(ARGS)

dead-letters: $(VENV)/controller ## List permanently failed tasks (DO='show ID', 'replay ID' or 'purge ID'; APP=)
	@$(ASK) playbooks/operations/dead_letters.yml $(call extra,dead_letters_do,$(DO)) $(call extra,dead_letters_application,$(APP)) $(ARGS)

# The playbook of the current target, with the options that the five on-call targets share.
ON_CALL = $(ASK) playbooks/operations/$@.yml $(call extra,$@_application,$(APP)) $(call extra,$@_format,$(FORMAT))
pause: $(VENV)/controller ## Stop all workers from consuming QUEUE (REASON=, APP=, FORMAT=json)
	@$(ON_CALL) $(call extra,pause_queue,$(QUEUE)) $(call extra,pause_reason,$(REASON)) $(ARGS)

resume: $(VENV)/controller ## Let the workers consume QUEUE again (APP=, FORMAT=json)
	@$(ON_CALL) $(call extra,resume_queue,$(QUEUE)) $(ARGS)

backlog: $(VENV)/controller ## Count waiting tasks by name (DO='set-aside NAME', 'list', 'replay NAME' or 'delete NAME'; QUEUE=, APP=)
	@$(ON_CALL) $(call extra,backlog_do,$(DO)) $(call extra,backlog_queue,$(QUEUE)) $(call switch,backlog_sure,SURE) $(ARGS)

periodic: $(VENV)/controller ## List periodic tasks with their last and next runs (DO='run NAME', APP=, FORMAT=json)
	@$(ON_CALL) $(call extra,periodic_do,$(DO)) $(ARGS)

limits: $(VENV)/controller ## Show the concurrency limits and the tasks that hold their slots (APP=, FORMAT=json)
	@$(ON_CALL) $(ARGS)

discard: $(VENV)/controller ## Delete tasks that no worker will read (SURE=yes)
	@$(ASK) playbooks/operations/discard.yml $(call extra,discard_sure,$(SURE)) $(ARGS)

releases: $(VENV)/controller ## List the releases installed on the hosts
	@$(ASK) playbooks/operations/releases.yml $(ARGS)

history: $(VENV)/controller ## Show who ran which operation, and who holds the deploy lock (FORMAT=json)
	@$(ASK) playbooks/operations/history.yml $(call extra,history_format,$(FORMAT)) $(ARGS)

unlock: $(VENV)/controller ## Remove the deploy lock from the hosts, which stops the run that holds it
	@$(ASK) playbooks/operations/unlock.yml $(ARGS)

rollback: $(VENV)/controller ## Switch to the previous release (TO=<release>, APP=, ABANDON=<application>,…)
	@$(SHOW) $(PLAY) playbooks/operations/rollback.yml $(call extra,rollback_to,$(TO)) $(call extra,rollback_application,$(APP)) \
	  $(call list,site_abandon_data,$(ABANDON)) $(ARGS)

drain: $(VENV)/controller ## Let HOST finish its active tasks and stop accepting new tasks
	@$(ASK) playbooks/operations/drain.yml $(if $(HOST),--limit=$(call quote,$(HOST))) $(ARGS)

undrain: $(VENV)/controller ## Let HOST accept tasks again
	@$(ASK) playbooks/operations/drain.yml -e drain_state=active $(if $(HOST),--limit=$(call quote,$(HOST))) $(ARGS)

backup: $(VENV)/controller ## Write an encrypted Redis backup to backups/<ENV>
	@$(ASK) playbooks/operations/backup.yml $(ARGS)

restore: $(VENV)/controller ## Restore the latest backup (FILE=; MERGE=yes if Redis already has tasks; AGAIN=yes; ORIGIN=<ID>)
	@$(SHOW) $(PLAY) playbooks/operations/restore.yml $(call extra,redis_restore_file,$(call absolute,$(call path,$(FILE)))) \
	  $(call switch,redis_restore_merge,MERGE) $(call switch,redis_restore_again,AGAIN) $(call extra,redis_restore_origin,$(ORIGIN)) $(ARGS)

rotate: $(VENV)/controller ## Replace passwords and keys without downtime (SECRETS=<glob>,…, PAUSE=yes)
	@$(SHOW) $(PLAY) playbooks/operations/rotate_secrets.yml $(call extra,rotate_names,$(SECRETS)) $(call switch,rotate_pause,PAUSE) $(ARGS)

replace-ca: $(VENV)/controller ## Replace the private CA and all certificates without downtime
	@$(SHOW) $(PLAY) playbooks/operations/replace_ca.yml $(ARGS)

upgrade: $(VENV)/controller ## Upgrade Debian packages host by host
	@$(SHOW) $(PLAY) playbooks/operations/upgrade.yml $(ARGS)

migrate: $(VENV)/controller ## Report what a plain Celery deployment holds; with SURE=yes, stop its units and move its tasks
	@$(ASK) playbooks/operations/migrate.yml $(call switch,migrate_sure,SURE) $(ARGS)

drill: $(VENV)/drill ## Inject a fault under load and write a report (FAULT=)
	@$(ASK) playbooks/operations/drill.yml $(call extra,drill_fault,$(FAULT)) $(call extra,drill_sure,$(SURE)) $(ARGS)

# Other checkouts may use an image that was built here: it is kept as long as one of their hosts does.
clean: $(VENV)/controller ## Remove labs, images, virtual environment and caches of this checkout
	@if command -v podman >/dev/null; then \
	  podman ps --all --filter label=celery-lab --format '{{index .Labels "celery-lab"}}' | sort -u | \
	    while read -r inventory; do case $$inventory in $(call quote,$(CURDIR))/*) \
	      $(MAKE) --no-print-directory destroy INVENTORY="$$inventory" </dev/null || exit;; esac; done || exit; \
	  for image in $$(podman images --quiet --filter label=celery-lab-built-by=$(call quote,$(CURDIR)) | sort -u); do \
	    podman image rm $$image >/dev/null 2>&1 || echo "Kept the image $$image, which another checkout's lab uses."; done; fi
	@for project in .lab/compose/*; do [ ! -x "$$project/compose" ] || COMPOSE_DIRECTORY="$$PWD/$$project" $(SHOW) \
	  $(BIN)/ansible-playbook -i localhost, playbooks/operations/remove_compose.yml || exit; done
	rm -rf $(VENV) .lab .ansible .pytest_cache .ruff_cache .mypy_cache

# --no-compile: Python compiles a module when it is first used. To compile all of Ansible took two thirds of the time. But where Python
# may not keep what it compiles, as in many CI images, each process would compile all that it imports again.
PIP_INSTALL = $(BIN)/pip install --quiet --disable-pip-version-check $(if $(PYTHONDONTWRITEBYTECODE),--compile,--no-compile)
$(VENV)/controller: requirements.txt
	@test -x $(BIN)/python || { $(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || \
	  { echo "Ansible needs Python 3.11 or later, but found $$($(PYTHON) --version). Select another interpreter, for example with PYTHON=python3.12" >&2; exit 1; }; \
	  $(PYTHON) -m venv $(VENV); }
	@echo "Installing Ansible into $(VENV) …"
	@$(PIP_INSTALL) -r requirements.txt
	@$(call part,Install Ansible on this machine,$(STARTED))
	@touch $@

$(VENV)/drill: requirements-drill.txt $(VENV)/controller
	@echo "Installing the plotting libraries into $(VENV) …"
	@$(PIP_INSTALL) -r requirements-drill.txt
	@touch $@

-include development.mk
