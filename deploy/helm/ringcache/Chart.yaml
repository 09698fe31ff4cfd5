apiVersion: v2
name: ringcache
description: A distributed cache for Node.js and Redis clients
type: application
# Earlier versions refuse the pods' preStop.sleep. The suffix admits versions such as 1.30.0-eks-1.
kubeVersion: ">=1.30.0-0"
version: 0.11.0
appVersion: 0.11.0
