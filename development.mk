# Targets for developers of Celery Platform. The Makefile includes this file.
.PHONY: lab-snapshot lab-restore check check-unit check-python test suites parts test-lab test-vm redises packages debian-packages lint unit _untimed _timed _lifecycle coverage molecule test-all drills bench bench-converge bench-scale docs docs-site collection

##@ Develop
lab-snapshot: $(VENV)/controller ## Take a snapshot of the lab hosts
	@$(STACK) $@ $(ARGS)

lab-restore: $(VENV)/controller ## Restore that snapshot, in seconds
	@$(STACK) $@ $(ARGS)

check: $(VENV)/test ## Run the unit tests and the Python linters (no root, about a minute)
	@$(TWO_AT_A_TIME) check-unit check-python

# Each job spends much of its time waiting for a server.
TWO_AT_A_TIME = $(MAKE) --no-print-directory --jobs=2 --output-sync=target --old-file=packages
# The cluster's services use CPU for as long as they exist, so the many processes of `_timed` must not slow that scenario down.
TEST_JOBS := scenario-cluster-trixie scenario-default-bookworm _lifecycle _timed
test: ## Run what CI runs
	@$(MAKE) --no-print-directory --jobs=2 packages
# Jobs without timeouts can run at the lowest priority, while the others wait.
	@nice -n 19 $(MAKE) --no-print-directory --jobs=2 --output-sync=target --old-file=packages _stage-lint _stage-_untimed & trap 'kill $$!' INT; \
	  $(TWO_AT_A_TIME) $(TEST_JOBS:%=_stage-%); tests=$$?; wait $$! && exit $$tests

# --output-sync holds back a job's output until it ends, except for a line that calls $(MAKE).
_stage-%:
	@say() { echo "== $$(date +%T) $(*:_%=% tests): $$1"; }; say started; \
	  if $(MAKE) --old-file=packages $*; then say passed; else say FAILED; exit 1; fi

# Tests start Python thousands of times. Many CI images set this variable, which would recompile the sources each time.
check test unit _untimed _timed _lifecycle coverage molecule drills: export PYTHONDONTWRITEBYTECODE :=
test-%: export PYTHONDONTWRITEBYTECODE :=
scenario-%: export PYTHONDONTWRITEBYTECODE :=

check-unit: $(VENV)/test
	$(BIN)/pytest -q --numprocesses=2 -m 'unit and not slow' tests/unit runtime/tests/unit

check-python: $(VENV)/test
	$(BIN)/ruff check . && $(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/lint-imports --no-cache
	MYPYPATH=bench:bench/comparison/apps:tests $(BIN)/mypy bench/against_release.py bench/peers.py bench/limits.py bench/comparison
	cd runtime && ../$(BIN)/mypy && PYTHONPATH=src ../$(BIN)/lint-imports --no-cache

lint: check-python ## Run linters and type checks
	$(BIN)/yamllint --strict .
	$(BIN)/ansible-lint --offline
	@if command -v actionlint >/dev/null; then actionlint; else echo "The GitHub workflows were not linted: actionlint is not installed."; fi

# Debian's packages that tests need on this machine: servers and tools that they start, among them openssl for certificates and
# promtool for alert rules, and a browser that trusts the lab's CA (certutil). Installed with SYSTEMD_OFFLINE, so that
# the packages' own services do not start.
PACKAGES := age redis-server rabbitmq-server openssl prometheus prometheus-alertmanager nginx logrotate openssh-client \
            chromium chromium-driver libjs-chart.js libnss3-tools supervisor postgresql uwsgi-plugin-python3
VM_PACKAGES := qemu-system-x86 qemu-utils e2fsprogs
install = dpkg-query --show $(1) >/dev/null 2>&1 || { echo "Installing the Debian packages that the tests need …"; apt-get update -qq && \
  SYSTEMD_OFFLINE=1 DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $(1) >/dev/null; }
packages: debian-packages $(VENV)/test

debian-packages:
	@$(call install,$(PACKAGES))

# Four on two cores: half of the time they wait, for a server or for time to pass.
PARALLEL_PYTEST = $(BIN)/pytest -q --numprocesses=4 --dist=loadfile
unit: packages ## Run the unit and integration tests
	$(PARALLEL_PYTEST)

# `make test` runs the tests of `unit` in two parts. These tests use only CPU time, and have no timeouts.
UNTIMED_TESTS := $(filter-out %/test_systemd_units.py,$(wildcard tests/unit/test_*.py)) tests/integration/test_alert_rules.py
_untimed: packages
# Collection caches the test modules' bytecode. Otherwise each process of `_timed` would compile them all.
	@$(BIN)/pytest --collect-only >/dev/null
	@$(BIN)/pytest -q $(UNTIMED_TESTS)

_timed: packages
	@$(PARALLEL_PYTEST) $(addprefix --ignore=,$(UNTIMED_TESTS))

_lifecycle: packages
	$(BIN)/pytest -q -m e2e tests/e2e/operations/test_lifecycle.py

coverage: packages ## Report the test coverage of the runtime package
	@mkdir -p .lab/coverage
	COVERAGE_FILE="$$PWD/.lab/coverage/data" $(BIN)/coverage run -m pytest -q $(or $(ARGS),runtime/tests)
	COVERAGE_FILE="$$PWD/.lab/coverage/data" $(BIN)/coverage combine --quiet
	COVERAGE_FILE="$$PWD/.lab/coverage/data" $(BIN)/coverage report --fail-under=90

molecule: scenario-default-bookworm scenario-lab-trixie ## Test the quickstart on Debian 12 and the lab on Debian 13

# scenario-<name>-<release>
scenario-%: packages
	@PATH="$(CURDIR)/$(BIN):$$PATH" molecule/run $(subst -,:,$*)

test-lab: scenario-lab-trixie ## Run the quick tests of the six-host lab

test-all: packages ## Run the linters and every suite (hours)
	@$(MAKE) --no-print-directory --old-file=packages --keep-going lint $$($(PYTHON) tests/run_suite.py | sed 's/^/test-/')

suites: ## List the suites of test-all; run one with make test-<suite>
	@$(PYTHON) tests/run_suite.py

parts: suites

test-%: packages
	@$(BIN)/python tests/run_suite.py $*

test-vm: packages ## Boot a deployed host under QEMU, and cut its power
	@$(call install,$(VM_PACKAGES))
	@$(BIN)/python tests/run_suite.py vm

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

bench-converge: $(VENV)/test ## Time a run that changes nothing on six hosts (AGAINST=<commit> compares with a release)
ifdef AGAINST
	@$(BIN)/python bench/converge.py --against $(AGAINST)
else
	$(BIN)/ansible-playbook -i $(DRILLS) playbooks/lab.yml
	$(BIN)/ansible-playbook -i $(DRILLS) site.yml
	@$(BIN)/python bench/converge.py $(DRILLS); wrong=$$?; $(BIN)/ansible-playbook -i $(DRILLS) playbooks/lab.yml -e lab_state=absent; exit $$wrong
endif

.PHONY: bench-code-deploy
bench-code-deploy: $(VENV)/test ## Time a deploy of one changed line, without a package index
	$(BIN)/ansible-playbook -i inventories/quickstart playbooks/lab.yml
	$(BIN)/ansible-playbook -i inventories/quickstart site.yml
	@$(BIN)/python bench/code_deploy.py; wrong=$$?; $(BIN)/ansible-playbook -i inventories/quickstart playbooks/lab.yml -e lab_state=absent; exit $$wrong

bench-scale: packages ## Time runs on 2, 12 and 40 hosts with workers (half an hour)
	@$(BIN)/python bench/scale.py

docs: $(VENV)/test ## Generate the tables of variables and settings, and the dashboards
	@for role in roles/*/; do $(BIN)/aar-doc --output-template docs/role-variables.md.j2 $$role markdown; done
	@PYTHONPATH=collections $(BIN)/python docs/runtime_settings.py
	@$(BIN)/python docs/all_settings.py
	@PYTHONPATH=runtime/src $(BIN)/python docs/generate_reference.py
	@$(BIN)/python tests/promises.py
	@$(BIN)/python roles/dashboards/dashboards.py
	@$(BIN)/python scripts/embed_erlang.py

collection: $(VENV)/controller ## Build the collection's tarball from the last commit
	@$(BIN)/python scripts/build_collection.py $(ARGS)

docs-site: $(VENV)/test ## Build the manual as a searchable site in .lab/site
	@$(BIN)/mkdocs build

$(VENV)/test: requirements-test.txt $(VENV)/controller
	@echo "Installing the test tools into $(VENV) …"
	@$(PIP_INSTALL) -r requirements-test.txt
	@touch $@
