# Shared by the scripts in this directory.
set -euo pipefail
cd "$(dirname "$0")/.."
export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false

# The other clients are in a separate workspace.
peers=integration-tests/peers/Cargo.toml

# The example service is another. With our profile, it shares many compiled dependencies in our target directory.
service=examples/order-service
service_options=(
    --locked --manifest-path "$service/Cargo.toml"
    --config='profile.dev.package."*".debug-assertions=false' --config="profile.dev.codegen-units=${CARGO_PROFILE_DEV_CODEGEN_UNITS:-1}"
)
target=${CARGO_TARGET_DIR:-target}

step() { printf '\n== %s (at %d s)\n' "$*" "$SECONDS"; }

# need PROGRAM DEBIAN_PACKAGE
need() {
    command -v "$1" >/dev/null || install_package "$2"
}

install_package() {
    step "installing $1"
    local sudo=
    ((EUID == 0)) || sudo=sudo
    $sudo apt-get update -qq
    $sudo env DEBIAN_FRONTEND=noninteractive apt-get install -qq -y "$1"
}

# For the feature `kerberos`, whose bindings are generated at build time.
need_gssapi() {
    need pkg-config pkg-config
    need krb5-config libkrb5-dev
    [[ -n ${LIBCLANG_PATH:-} ]] || compgen -G '/usr/lib/llvm-*/lib/libclang.so' >/dev/null || install_package libclang-dev
}

# For the feature `tls-openssl`.
need_openssl() {
    need pkg-config pkg-config
    pkg-config --exists openssl || install_package libssl-dev
}

need_postgres() {
    compgen -G '/usr/lib/postgresql/*/bin/pg_ctl' >/dev/null || need pg_ctl postgresql
}

# The simulation's long tests that .ci/run runs in full. `.ci/full sweeps` runs all cases of the other sweeps.
scenarios=(matrix::scenarios_that)

# The tests against Apache Kafka that .ci/run selects, one line per suite. `.ci/full kafka` runs all others.
quick=(
    codecs::a_million_records_zstd records:: transactions::interleaved gaps:: offsets::list_offsets_matches quota::
    leaders::reading_continues elections::an_unclean_election elections::a_consumer_reads_from_the_follower recreated::
    commit_loop:: processor::java_reads mixed::our_member overload:: resume:: first_start:: share:: static_members:: pattern::a_pattern_follows join_errors::
    each_sasl_mechanism wrong_password_or_ca mtls_requires repeated_reauthentication
    oracle::{range,roundrobin}_assigns
)
quick_suites=(--test={data_path,failures,groups,security,assignors})

# --workspace keeps the features of `cargo test --workspace`, so its build is reused. These tests mostly wait, so four run at once.
kafka_test() {
    need javac openjdk-25-jdk-headless
    need mvn maven
    RUST_TEST_THREADS=4 cargo test --workspace --features integration-tests/real-kafka --locked --no-fail-fast "$@"
}
