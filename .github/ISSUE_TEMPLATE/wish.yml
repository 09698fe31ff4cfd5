name: Feature request
description: A use case that ringcache doesn't support yet
labels: [wish]
body:
  - type: textarea
    id: aim
    attributes:
      label: What do you want to do?
      description: Describe the use case rather than a specific option or method
    validations:
      required: true
  - type: textarea
    id: today
    attributes:
      label: How do you do it today?
