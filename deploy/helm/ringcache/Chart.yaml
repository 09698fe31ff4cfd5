apiVersion: v2
name: ringcache
description: A distributed cache for Node.js and Redis clients
type: application
version: 0.8.0
appVersion: 0.8.0
