apiVersion: v2
name: vault
version: 0.0.0
description: >-
  A fake of the chart hashicorp/vault, which no package registry has. It renders only what starts a server from the
  values in deploy/helm. `make full AREA=image CHART=directory` runs the same tests with the real chart.
