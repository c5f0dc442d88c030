# The checks that are too long for every change. A job's log names its seeds, with which a failure can be repeated.
name: Full

on:
  schedule:
    - cron: "23 2 * * 1,4"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

defaults:
  run:
    shell: bash

jobs:
  parts:
    name: list the parts
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - id: list
        run: |
          names=$(.ci/full --list | jq --raw-input --null-input --compact-output '[inputs]')
          echo "names=$names" >>"$GITHUB_OUTPUT"

  part:
    name: ${{ matrix.part }}
    needs: parts
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - name: Install the workspace's Rust version
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$version" --no-self-update --profile minimal
          rustup default "$version"

      # The runner's own Java, Node.js, Python and Go are older than the suites need.
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25

      - uses: actions/setup-node@v6
        with:
          node-version: 26

      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version

      - uses: actions/setup-go@v6
        with:
          go-version-file: integration-tests/brokers/kfake/go.mod
          cache: false

      # A cache for each part would exceed the repository's quota. Most parts share the build of the workspace's tests.
      - uses: Swatinem/rust-cache@v2
        with:
          shared-key: full
          save-if: ${{ matrix.part == 'sweeps' }}
          cache-on-failure: true

      # The other parts that use random seeds choose new ones by themselves.
      - name: Choose the seeds of the random scenarios
        run: |
          first=$((GITHUB_RUN_NUMBER * 1000))
          echo "SCENARIO_SEEDS=$first..$((first + 1000))" | tee --append "$GITHUB_ENV"

      - name: Run the part
        env:
          PART: ${{ matrix.part }}
        run: .ci/full "$PART"

  # The part `arm` emulates that CPU, which hides its weaker memory order.
  native:
    name: ${{ matrix.os }}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04-arm, macos-latest]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - name: Install the workspace's Rust version
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$version" --no-self-update --profile minimal
          rustup default "$version"

      - name: Run the README's commands
        run: |
          cargo run --locked -- quickstart
          cargo test --workspace --locked --no-fail-fast

      - name: Run the random runs on real threads
        env:
          THREAD_SECONDS: 600
        run: .ci/full threads

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - uses: Swatinem/rust-cache@v2

      # An older version may be unable to read new advisories.
      - run: cargo install --locked --debug cargo-deny

      - run: cargo deny --locked check advisories
