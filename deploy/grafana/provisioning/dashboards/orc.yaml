# Loads the files of deploy/grafana/dashboards, which must be copied or mounted to `path`.
apiVersion: 1

providers:
  - name: orc
    type: file
    options: { path: /etc/grafana/dashboards/orc }
