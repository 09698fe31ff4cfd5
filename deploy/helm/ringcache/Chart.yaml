apiVersion: v2
name: ringcache
description: A distributed cache for Node.js and Redis clients
type: application
version: 0.7.0
appVersion: 0.7.0
