---
rule_files: [hosts.yml]
evaluation_interval: 30s
tests:
  # On data2, only the exporter is down. data3 is down, but the monitoring host still runs its certificate probe.
  - name: a host reboots, another stays away
    interval: 1m
    input_series:
      - {series: 'up{job="node", instance="data1"}', values: "1x4 0 1x20"}
      - {series: 'up{job="node", instance="data2"}', values: "1x4 0x20"}
      - {series: 'up{job="redis", instance="data2"}', values: "1x24"}
      - {series: 'up{job="node", instance="data3"}', values: "1x4 0x20"}
      - {series: 'up{job="redis", instance="data3"}', values: "1x4 0x20"}
      - {series: 'up{job="certificates", instance="data3", service="node"}', values: "1x24"}
    alert_rule_test:
      - {eval_time: 6m, alertname: HostDown, exp_alerts: []}
      - eval_time: 8m
        alertname: HostDown
        exp_alerts:
          - exp_labels: {instance: data3, job: node, severity: page}
            exp_annotations:
              summary: data3 is down
              description: None of the exporters on data3 has responded for two minutes.
              runbook_url: https://ops1/prometheus/user/runbooks/HostDown.html

  - name: a disk fills slowly, one is full, one is half empty and steady
    interval: 1m
    input_series:
      - {series: 'node_filesystem_avail_bytes{instance="data1", mountpoint="/"}', values: "300-0.4x300"}
      - {series: 'node_filesystem_size_bytes{instance="data1", mountpoint="/"}', values: "1000x300"}
      - {series: 'node_filesystem_avail_bytes{instance="data2", mountpoint="/var"}', values: "500x199 40x100"}
      - {series: 'node_filesystem_size_bytes{instance="data2", mountpoint="/var"}', values: "1000x300"}
      - {series: 'node_filesystem_avail_bytes{instance="data3", mountpoint="/"}', values: "300x300"}
      - {series: 'node_filesystem_size_bytes{instance="data3", mountpoint="/"}', values: "1000x300"}
    alert_rule_test:
      - {eval_time: 20m, alertname: HostDiskFilling, exp_alerts: []}
      - eval_time: 2h
        alertname: HostDiskFilling
        exp_alerts:
          - exp_labels: {instance: data1, mountpoint: /, severity: ticket, topic: disk}
            exp_annotations:
              summary: Filesystem / on data1 is filling up
              description: Filesystem / on data1 has 25.2% free space.
              runbook_url: https://ops1/prometheus/user/runbooks/HostDiskFilling.html
      - {eval_time: 3h20m, alertname: HostDiskFull, exp_alerts: []}
      - eval_time: 3h40m
        alertname: HostDiskFull
        exp_alerts:
          - exp_labels: {instance: data2, mountpoint: /var, severity: page, topic: disk}
            exp_annotations:
              summary: Filesystem /var on data2 is nearly full
              description: Filesystem /var on data2 has 4% free space.
              runbook_url: https://ops1/prometheus/user/runbooks/HostDiskFull.html

  - name: a host is short of memory
    interval: 1m
    input_series:
      - {series: 'node_memory_MemAvailable_bytes{instance="app1"}', values: "500x9 90x30"}
      - {series: 'node_memory_MemTotal_bytes{instance="app1"}', values: "1000x40"}
      - {series: 'node_memory_MemAvailable_bytes{instance="app2"}', values: "500x40"}
      - {series: 'node_memory_MemTotal_bytes{instance="app2"}', values: "1000x40"}
    alert_rule_test:
      - {eval_time: 15m, alertname: HostMemoryLow, exp_alerts: []}
      - eval_time: 22m
        alertname: HostMemoryLow
        exp_alerts:
          - exp_labels: {instance: app1, severity: ticket}
            exp_annotations:
              summary: app1 is low on memory
              description: "app1 has 9% of its memory available."
              runbook_url: https://ops1/prometheus/user/runbooks/HostMemoryLow.html

  # Rules are also evaluated between two samples, when a correct clock's last sample is 30 seconds old.
  - name: clocks that are behind, ahead, correct, corrected after a boot, and scraped slowly
    interval: 1m
    input_series:
      - {series: 'node_time_seconds{job="node", instance="app1"}', values: "-90+60x30"}
      - {series: 'scrape_duration_seconds{job="certificates", instance="data1", service="node"}', values: "0x30"}
      - {series: 'scrape_duration_seconds{job="certificates", instance="data1", service="redis"}', values: "0x30"}
      - {series: 'scrape_duration_seconds{job="node", instance="app1"}', values: "0.1x30"}
      - {series: 'node_time_seconds{job="node", instance="app2"}', values: "20+60x30"}
      - {series: 'scrape_duration_seconds{job="node", instance="app2"}', values: "0.1x30"}
      - {series: 'node_time_seconds{job="node", instance="app3"}', values: "1+60x30"}
      - {series: 'scrape_duration_seconds{job="node", instance="app3"}', values: "0.1x30"}
      - {series: 'node_time_seconds{job="node", instance="data1"}', values: "-500+60x4 300+60x25"}
      - {series: 'scrape_duration_seconds{job="node", instance="data1"}', values: "0.1x30"}
      - {series: 'node_time_seconds{job="node", instance="data2"}', values: "8+60x30"}
      - {series: 'scrape_duration_seconds{job="node", instance="data2"}', values: "9x30"}
    alert_rule_test:
      - {eval_time: 9m, alertname: HostClockSkew, exp_alerts: []}
      - eval_time: 12m30s
        alertname: HostClockSkew
        exp_alerts:
          - exp_labels: {instance: app1, job: node, severity: ticket}
            exp_annotations:
              summary: The clock of app1 is out of sync
              description: The clock of app1 differs from the monitoring host's by 1m 30s. Countdown and ETA tasks can run early or late.
              runbook_url: https://ops1/prometheus/user/runbooks/HostClockSkew.html
          - exp_labels: {instance: app2, job: node, severity: ticket}
            exp_annotations:
              summary: The clock of app2 is out of sync
              description: The clock of app2 differs from the monitoring host's by 20s. Countdown and ETA tasks can run early or late.
              runbook_url: https://ops1/prometheus/user/runbooks/HostClockSkew.html

  - name: a clock is corrected after the alert has fired
    interval: 1m
    input_series:
      - {series: 'node_time_seconds{job="node", instance="app1"}', values: "20+60x14 900+60x5"}
      - {series: 'scrape_duration_seconds{job="node", instance="app1"}', values: "0.1x20"}
    alert_rule_test:
      - eval_time: 14m
        alertname: HostClockSkew
        exp_alerts:
          - exp_labels: {instance: app1, job: node, severity: ticket}
            exp_annotations:
              summary: The clock of app1 is out of sync
              description: The clock of app1 differs from the monitoring host's by 20s. Countdown and ETA tasks can run early or late.
              runbook_url: https://ops1/prometheus/user/runbooks/HostClockSkew.html
      - {eval_time: 15m, alertname: HostClockSkew, exp_alerts: []}

  - name: a worker is restarted by a deploy, another again and again, a unit has failed
    interval: 1m
    input_series:
      - {series: 'node_systemd_service_restart_total{instance="app1", name="celery-orders-worker@batch.service"}', values: "0x4 1x40"}
      - {series: 'node_systemd_service_restart_total{instance="app1", name="celery-orders-worker@critical.service"}', values: "0x4 1+1x40"}
      - series: 'node_systemd_unit_state{instance="app1", name="celery-orders-beat.service", state="failed", type="notify"}'
        values: "0x9 1x30"
      - series: 'node_systemd_unit_state{instance="app1", name="celery-orders-beat.service", state="active", type="notify"}'
        values: "1x9 0x30"
    alert_rule_test:
      - {eval_time: 8m, alertname: HostServiceFailing, exp_alerts: []}
      - eval_time: 20m
        alertname: HostServiceFailing
        exp_alerts:
          - exp_labels: {instance: app1, name: celery-orders-beat.service, severity: ticket, state: failed, type: notify}
            exp_annotations:
              summary: celery-orders-beat.service on app1 is failing
              description: celery-orders-beat.service on app1 has failed, or has restarted more than three times in 15 minutes.
              runbook_url: https://ops1/prometheus/user/runbooks/HostServiceFailing.html
          - exp_labels: {instance: app1, name: "celery-orders-worker@critical.service", severity: ticket}
            exp_annotations:
              summary: celery-orders-worker@critical.service on app1 is failing
              description: celery-orders-worker@critical.service on app1 has failed, or has restarted more than three times in 15 minutes.
              runbook_url: https://ops1/prometheus/user/runbooks/HostServiceFailing.html

  # Time starts at 0, so the values are the remaining seconds: 13 days, 1 day and 30 days. The last certificate has expired.
  - name: certificates
    interval: 1m
    input_series:
      - {series: 'probe_ssl_earliest_cert_expiry{instance="data1", service="redis"}', values: "1123200x100"}
      - {series: 'probe_ssl_earliest_cert_expiry{instance="ops1", service="proxy"}', values: "86400x100"}
      - {series: 'probe_ssl_earliest_cert_expiry{instance="data2", service="redis"}', values: "2592000x100"}
      - {series: 'probe_ssl_earliest_cert_expiry{instance="data3", service="redis"}', values: "600x100"}
    alert_rule_test:
      - {eval_time: 50m, alertname: CertificateExpiring, exp_alerts: []}
      - eval_time: 1h20m
        alertname: CertificateExpiring
        exp_alerts:
          - exp_labels: {instance: data1, service: redis, severity: ticket, topic: certificate}
            exp_annotations:
              summary: The TLS certificate of redis on data1 expires within 14 days
              description: "Time until the certificate of redis on data1 expires: 12d 22h 40m 0s."
              runbook_url: https://ops1/prometheus/user/runbooks/CertificateExpiring.html
          - exp_labels: {instance: data3, service: redis, severity: ticket, topic: certificate}
            exp_annotations:
              summary: The TLS certificate of redis on data3 expires within 14 days
              description: "Time until the certificate of redis on data3 expires: -1h 10m 0s."
              runbook_url: https://ops1/prometheus/user/runbooks/CertificateExpiring.html
          - exp_labels: {instance: ops1, service: proxy, severity: ticket, topic: certificate}
            exp_annotations:
              summary: The TLS certificate of proxy on ops1 expires within 14 days
              description: "Time until the certificate of proxy on ops1 expires: 22h 40m 0s."
              runbook_url: https://ops1/prometheus/user/runbooks/CertificateExpiring.html
      - {eval_time: 1m, alertname: CertificateAboutToExpire, exp_alerts: []}
      - eval_time: 20m
        alertname: CertificateAboutToExpire
        exp_alerts:
          - exp_labels: {instance: data3, service: redis, severity: page, topic: certificate}
            exp_annotations:
              summary: The TLS certificate of redis on data3 expires within two days or has expired
              description: "Time until the certificate of redis on data3 expires: -10m 0s."
              runbook_url: https://ops1/prometheus/user/runbooks/CertificateAboutToExpire.html
          - exp_labels: {instance: ops1, service: proxy, severity: page, topic: certificate}
            exp_annotations:
              summary: The TLS certificate of proxy on ops1 expires within two days or has expired
              description: "Time until the certificate of proxy on ops1 expires: 23h 40m 0s."
              runbook_url: https://ops1/prometheus/user/runbooks/CertificateAboutToExpire.html

  - name: a host has findings, and those of another end in time
    interval: 1m
    input_series:
      - {series: 'celery_host_finding{instance="data1", name="BrokerUpdatesPending"}', values: "1x400"}
      - {series: 'celery_host_finding{instance="data1", name="HostRebootPending"}', values: "1x400"}
      - {series: 'celery_host_finding{instance="data1", name="HostUpgradedInPlace"}', values: "1x400"}
      - {series: 'celery_host_finding{instance="app1", name="HostDrainedItself"}', values: "1x400"}
      - {series: 'celery_host_finding{instance="data1", name="DataLost"}', values: "1x400"}
      - {series: 'celery_host_finding{instance="data2", name="HostRebootPending"}', values: "1x60"}
    alert_rule_test:
      - {eval_time: 10m, alertname: BrokerUpdatesPending, exp_alerts: []}
      - eval_time: 6h10m
        alertname: BrokerUpdatesPending
        exp_alerts:
          - exp_labels: {instance: data1, severity: ticket}
            exp_annotations:
              summary: Security updates of a broker are pending on data1
              description: Brokers are not upgraded automatically. Run celery-stack upgrade.
              runbook_url: https://ops1/prometheus/user/runbooks/BrokerUpdatesPending.html
      - {eval_time: 10m, alertname: HostRebootPending, exp_alerts: []}
      - eval_time: 6h10m
        alertname: HostRebootPending
        exp_alerts:
          - exp_labels: {instance: data1, severity: ticket}
            exp_annotations:
              summary: data1 needs a reboot
              description: An installed update takes effect only after a reboot.
              runbook_url: https://ops1/prometheus/user/runbooks/HostRebootPending.html
      - {eval_time: 10m, alertname: HostUpgradedInPlace, exp_alerts: []}
      - eval_time: 6h10m
        alertname: HostUpgradedInPlace
        exp_alerts:
          - exp_labels: {instance: data1, severity: ticket}
            exp_annotations:
              summary: The operating system of data1 was upgraded in place
              description: Its services were deployed for the previous release, and may not start again.
              runbook_url: https://ops1/prometheus/user/runbooks/HostUpgradedInPlace.html
      - {eval_time: 30s, alertname: DataLost, exp_alerts: []}
      - eval_time: 2m
        alertname: DataLost
        exp_alerts:
          - exp_labels: {instance: data1, severity: page}
            exp_annotations:
              summary: A broker on data1 has lost its data
              description: Waiting tasks, pauses or results are gone, and no backup is taken. Run celery-stack recover.
              runbook_url: https://ops1/prometheus/user/runbooks/DataLost.html
      - {eval_time: 4m, alertname: HostDrainedItself, exp_alerts: []}
      - eval_time: 10m
        alertname: HostDrainedItself
        exp_alerts:
          - exp_labels: {instance: app1, severity: page}
            exp_annotations:
              summary: app1 has drained itself
              description: Its disk was copied from another machine. Its workers and beat stay stopped until you undrain it.
              runbook_url: https://ops1/prometheus/user/runbooks/HostDrainedItself.html
