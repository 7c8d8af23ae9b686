# .ci/run defines the stages, so that `make ci` runs the same ones on any machine.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1" # the release run and the sweep, weekly

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  run:
    strategy:
      fail-fast: false
      matrix:
        command: ${{ fromJSON(github.event_name == 'schedule' && '["release", "sweep"]' || '[""]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ github.event_name == 'schedule' && 360 || 120 }}
    container:
      image: debian:12 # the tests unpack Debian's servers
      options: --init --privileged --shm-size=1g # some tests create network and mount namespaces
    env:
      LANG: C.UTF-8
    steps:
      - name: Install the system packages
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends build-essential bzip2 ca-certificates curl git iproute2 jq \
            openssh-client openssl procps python3 systemd vim
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests run earlier releases from the history
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install the toolchains that are too old in Debian
        run: | # only these programs are linked, so that the tests still find Debian's OpenSSL and curl
          micromamba create --yes --quiet --prefix /opt/toolchains --channel conda-forge \
            gcc=16 maven nodejs=26 openjdk=25 python=3.15
          for name in cc gcc java keytool mvn node npm npx python3 python3.15; do
            ln -s "/opt/toolchains/bin/$name" /usr/local/bin/
          done
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - uses: dtolnay/rust-toolchain@stable
        if: github.event_name == 'schedule'
      - name: Discard the committed results, so that every stage runs
        if: github.event_name == 'schedule'
        run: rm -rf .ci/results .ci/sweep
      - name: Restore the progress of the sweep
        if: matrix.command == 'sweep'
        uses: actions/cache/restore@v4
        with:
          path: .ci/sweep
          key: sweep-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: sweep-
      - name: Run the tests
        run: .ci/run ${{ matrix.command }} ${{ matrix.command == 'sweep' && '300' || '' }}
      - name: Save the progress of the sweep
        if: always() && matrix.command == 'sweep'
        uses: actions/cache/save@v4
        with:
          path: .ci/sweep
          key: sweep-${{ github.run_id }}-${{ github.run_attempt }}
