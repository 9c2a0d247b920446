apiVersion: v2
name: dure
description: A distributed key-value store that speaks the Redis protocol
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.27.0-0"
