---
include:
  - local: .ci/gitlab-job.yml

# Create a pipeline schedule to run the suites every night, or start them with "New pipeline".
.nightly:
  rules:
    - if: $EXTENDED_TESTS == "true" && ($CI_PIPELINE_SOURCE == "schedule" || $CI_PIPELINE_SOURCE == "web")

test:
  extends: .job
  script: [.ci/run test]

features:
  extends: .job
  script: [.ci/run test-features]

cluster:
  extends: .job
  script: [.ci/run test-cluster]

lab:
  extends: .job
  rules:
    # Unlike a job without rules, this one would also start a second pipeline for each merge request.
    - if: $EXTENDED_TESTS == "true" && $CI_PIPELINE_SOURCE != "merge_request_event"
  script: [make test-lab]

list-suites:
  extends: [.job, .nightly]
  stage: build
  script: [.ci/gitlab-suites > suites.yml]
  artifacts:
    paths: [suites.yml]

suites:
  extends: .nightly
  trigger:
    include:
      - {artifact: suites.yml, job: list-suites}
    strategy: depend
