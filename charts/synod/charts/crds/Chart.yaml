apiVersion: v2
name: crds
description: Custom resource definitions of Synod. Upgraded with the chart, and kept when the chart is uninstalled.
type: application
version: 0.2.0
appVersion: 0.2.0
