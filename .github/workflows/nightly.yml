name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  groups:
    uses: ./.github/workflows/groups.yml
    with:
      groups: '["modules", "java", "versions", "faults", "nats", "deploy", "explore"]'
