# The Prometheus of deploy/compose/monitoring.yaml.
apiVersion: 1

datasources:
  - name: Prometheus
    uid: prometheus
    type: prometheus
    access: proxy
    url: http://127.0.0.1:9090
    isDefault: true
    # Must equal `scrape_interval`, because Grafana derives the windows of rates from it.
    jsonData: { timeInterval: 15s }
