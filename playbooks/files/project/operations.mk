# Runs the playbooks of celery_platform.stack with the commands of its runbooks. `make help` lists the targets.
DEFAULT_ENV       := production
DEFAULT_INVENTORY := inventory

TARGETS := backlog backup create-ca dead-letters demo deploy discard drain drill history limits migrate pause periodic releases \
  replace-ca restore resume rollback rotate secrets status undrain unlock upgrade vendor
playbook.deploy  := site
playbook.rotate  := operations.rotate_secrets
playbook.secrets := operations.generate_secrets
playbook.undrain := operations.drain -e drain_state=active

# Make would expand a $ in these values when it exports them.
unexport ABANDON APP ARGS DO FILE QUEUE REASON SECRETS TO
space := $() $()
tab   := $()	$()
comma := ,
define newline


endef
quote   = '$(subst ','\'',$(1))'
# JSON for a string that Ansible does not split, convert or template.
literal = {"__ansible_unsafe":"$(subst $(newline),\n,$(subst $(tab),\t,$(subst ",\",$(subst \,\\,$(1)))))"}
list    = [$(subst $(space),$(comma),$(foreach item,$(subst $(comma), ,$(1)),$(call literal,$(item))))]
boolean = $(if $(filter yes true,$(1)),true,$(if $(filter no false,$(1)),false,$(error $(2) must be yes or no)))
path    = $(call literal,$(if $(filter /% ~/%,$(firstword $(1))),,$(CURDIR)/)$(subst <start>,,$(subst <start>~/,$(HOME)/,<start>$(1))))
# $(call option,OPTION,type,variable,targets)
option  = $(if $(and $(value $(1)),$(filter $@,$(4))),-e $(call quote,{"$(3)": $(call $(2),$(value $(1)),$(1))}))

name    = $(subst -,_,$@)
OPTIONS = \
  $(call option,ABANDON,list,site_abandon_data,deploy rollback) \
  $(call option,AGAIN,boolean,redis_restore_again,restore) \
  $(call option,APP,literal,$(name)_application,backlog dead-letters limits pause periodic resume rollback) \
  $(call option,DO,literal,$(name)_do,backlog dead-letters periodic) \
  $(call option,FAULT,literal,drill_fault,drill) \
  $(call option,FILE,path,redis_restore_file,restore) \
  $(call option,FORMAT,literal,$(name)_format,backlog history limits pause periodic resume status) \
  $(call option,KEEP_RELEASE,boolean,site_keep_release,deploy) \
  $(call option,MERGE,boolean,redis_restore_merge,restore) \
  $(call option,NEXT,boolean,pki_next_ca,create-ca) \
  $(call option,ORIGIN,literal,redis_restore_origin,restore) \
  $(call option,PAUSE,boolean,rotate_pause,rotate) \
  $(call option,QUEUE,literal,$(name)_queue,backlog pause resume) \
  $(call option,REASON,literal,pause_reason,pause) \
  $(call option,SECRETS,literal,rotate_names,rotate) \
  $(call option,SURE,boolean,$(name)_sure,backlog migrate) \
  $(call option,SURE,literal,$(name)_sure,discard drill) \
  $(call option,TO,literal,rollback_to,rollback) \
  $(if $(and $(value HOST),$(filter drain undrain,$@)),--limit=$(call quote,$(value HOST)))

environment := $(value ENV)
inventory   := $(or $(if $(filter command,$(origin INVENTORY)),$(value INVENTORY)),$(if $(environment),$(or $(wildcard inventories/$(environment)), \
  $(if $(filter $(DEFAULT_ENV),$(environment)),$(DEFAULT_INVENTORY),inventories/$(environment)))))

export ANSIBLE_STDOUT_CALLBACK := celery_platform.stack.progress
export ANSIBLE_HOST_PATTERN_MISMATCH := ignore
# Ansible's worker processes can crash on macOS without this.
export OBJC_DISABLE_INITIALIZE_FORK_SAFETY := YES

.PHONY: help $(TARGETS)
help:
	@echo $(call quote,Usage: make <target> ENV=$(DEFAULT_ENV) [OPTION=value ...] [ARGS='<options of ansible-playbook>'])
	@echo $(call quote,ENV=$(DEFAULT_ENV) selects $(DEFAULT_INVENTORY). ENV=<name> selects inventories/<name>. INVENTORY=<path> selects any other.)
	@echo 'Targets: $(TARGETS)'

$(TARGETS):
	$(if $(inventory),,$(error Name the environment: make $@ ENV=$(DEFAULT_ENV)))
	@[ -e $(call quote,$(inventory)) ] || { printf 'The inventory %s does not exist.\n' $(call quote,$(inventory)) >&2; exit 2; }
	@$(if $(filter deploy replace-ca restore rollback rotate secrets upgrade vendor,$@),,CELERY_PLATFORM_PARTS=no) \
	  $(or $(wildcard .venv/bin/ansible-playbook),ansible-playbook) -i $(call quote,$(inventory)) \
	  celery_platform.stack.$(or $(playbook.$@),operations.$(name)) $(OPTIONS) $(value ARGS)
