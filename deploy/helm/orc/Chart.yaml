apiVersion: v2
name: orc
description: A cluster of orc with its workers, its pools of pods and its backups
type: application
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.30.0-0"
