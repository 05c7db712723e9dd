apiVersion: v2
name: triumvir
description: A distributed transaction coordinator for databases, message brokers and services
type: application
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.29.0-0"
keywords: [transactions, outbox, sagas]
