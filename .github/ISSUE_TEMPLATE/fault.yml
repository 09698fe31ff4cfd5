name: Bug report
description: An error, a wrong result, a lost entry, or a node that crashes or hangs
labels: [fault]
body:
  - type: markdown
    attributes:
      value: Please don't report security vulnerabilities here. Follow SECURITY.md instead.
  - type: textarea
    id: seen
    attributes:
      label: Actual and expected behaviour
      description: Include a minimal command or code sample that reproduces it
    validations:
      required: true
  - type: textarea
    id: log
    attributes:
      label: Logs, and `ringcache status --json` if a cluster is involved
      description: Start a minute before the problem, and include the `warn` and `error` lines of every node
      render: text
  - type: input
    id: versions
    attributes:
      label: Versions
      placeholder: ringcache 0.11.0, Node 26.15, nats-server 2.12.3, Debian 12
    validations:
      required: true
