name: Something doesn't work
description: An error, a wrong answer, a lost entry, a node that ends or hangs
labels: [fault]
body:
  - type: markdown
    attributes:
      value: A weakness that others could use? Please don't report it here, but as SECURITY.md says.
  - type: textarea
    id: seen
    attributes:
      label: What happened, and what should have
      description: With the command or the code that shows it, as short as you can make it
    validations:
      required: true
  - type: textarea
    id: log
    attributes:
      label: The log, and `ringcache status --json` if a cluster is concerned
      description: From a minute before it. Lines of the level `warn` and `error` from every node
      render: text
  - type: input
    id: versions
    attributes:
      label: Versions
      placeholder: ringcache 0.4.0, Node 24.2, nats-server 2.12.3, Debian 12
    validations:
      required: true
