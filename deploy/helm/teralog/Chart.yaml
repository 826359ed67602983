apiVersion: v2
name: teralog
description: A Teralog cluster with logins and TLS
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.31.0-0"
