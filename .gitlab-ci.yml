---
include:
  - local: .ci/gitlab-job.yml

# Create a pipeline schedule to run the parts every night, or start them with "New pipeline".
.nightly:
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule" || $CI_PIPELINE_SOURCE == "web"

test:
  extends: .job
  script: [.ci/run]

lab:
  extends: .job
  script: [make test-lab]

list-parts:
  extends: [.job, .nightly]
  stage: build
  script: [.ci/gitlab-parts > parts.yml]
  artifacts:
    paths: [parts.yml]

parts:
  extends: .nightly
  trigger:
    include:
      - {artifact: parts.yml, job: list-parts}
    strategy: depend
