apiVersion: v2
name: breakwater
description: A private AWS region, replicated over three zones
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.30.0-0"
