# Shared by .ci/run and .ci/full: timed steps, the persistent checkout and the tools. Source it from the repository root.
# shellcheck shell=bash
exec </dev/null
source scripts/setup.sh
source .ci/suites.sh

mkdir -p "$cache"
cache=$(realpath "$cache")
own_build=$(realpath -m "${CARGO_TARGET_DIR:-target}")
# Never the caller's target directory: cargo would take one checkout's artefacts for the other's.
export CARGO_TARGET_DIR="$cache/target" BOCAGE_CACHE="$cache" CARGO_TERM_PROGRESS_WHEN=never CI=true
# `counted` reads the output.
export CARGO_TERM_COLOR=never
# Incremental state and debug info slow a full build. Dependencies never have them, so those stay reusable.
export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false CARGO_PROFILE_RELEASE_DEBUG=false
# Cargo never deletes outdated artefacts, so the directory is emptied past this size.
target_gib_max=40

current=start
timings=()

report() {
    local code=$?
    if ((code != 0)); then
        printf '\nRED: %s failed after %s s in all (exit code %s)\n' "$current" "$SECONDS" "$code"
    else
        printf '\nGREEN: %sall in %s s\n' "$(printf '%s, ' "${timings[@]}")" "$SECONDS"
    fi
}
trap report EXIT
trap 'exit 130' INT
trap 'exit 143' TERM HUP

# run_steps NAME...: prepares the checkout, then calls step_NAME for each name.
run_steps() {
    local began
    for current in "$@"; do
        if ! declare -F "step_$current" >/dev/null; then
            echo "There is no step '$current'. Steps: $(compgen -A function step_ | cut -c6- | xargs)"
            exit 2
        fi
    done
    for current in prepare "$@"; do
        began=$SECONDS
        printf '\n=== %s\n' "$current"
        "step_$current"
        timings+=("$current $((SECONDS - began)) s")
        printf '=== %s passed in %s s\n' "$current" "$((SECONDS - began))"
    done
}

step_prepare() {
    need_compilers
    need git:git
    python3 -c 'import ensurepip, venv' 2>/dev/null || install_packages python3-venv
    { cargo fmt --version && cargo clippy --version; } || rustup component add rustfmt clippy
    mkdir -p "$CARGO_TARGET_DIR"
    if (($(du -s --block-size=1G "$CARGO_TARGET_DIR" | cut -f1) > target_gib_max)); then
        rm -rf "${CARGO_TARGET_DIR:?}"/*
    fi
    reuse_dependencies "$own_build"
    reuse_dependencies "$cache/last-build"
    enter_checkout
}

# reuse_dependencies TARGET_DIR: copies compiled dependencies if CI has none. Our own crates are always built here.
# Two builds must never mix: a crate with generated code differs between target directories under the same file name,
# and rustc then rejects its dependents.
reuse_dependencies() {
    local profile
    for profile in debug release; do
        [[ -d "$1/$profile/build/libc" && ! -d "$CARGO_TARGET_DIR/$profile/build/libc" ]] || continue
        echo "Reusing the dependencies in $1/$profile"
        mkdir -p "$CARGO_TARGET_DIR/$profile"
        (
            cd "$1/$profile" || exit
            # Holds cargo's lock, so that no half-written file is copied. The POSIX format keeps exact timestamps.
            flock .cargo-lock tar --create --format=posix --exclude='build/bocage*' build
        ) | tar --extract --skip-old-files --directory="$CARGO_TARGET_DIR/$profile"
    done
}

# Copies this tree, with uncommitted changes, to a persistent checkout. Only changed files are written, so cargo
# rebuilds only what changed since the last run. In a fresh clone every file would look new.
enter_checkout() {
    local checkout="$cache/checkout" index tree commit
    commit=$(git rev-parse HEAD)
    index=$(mktemp)
    tree=$(export GIT_INDEX_FILE="$index" && git read-tree HEAD && git add --all && git write-tree)
    rm -f "$index"
    if [[ "$tree" != "$(git rev-parse 'HEAD^{tree}')" ]]; then
        commit=$(git -c user.name=ci -c user.email=ci@localhost commit-tree "$tree" -p HEAD -m "Uncommitted changes")
    fi
    [[ -d "$checkout/.git" ]] || git init --quiet "$checkout"
    git -C "$checkout" config receive.shallowUpdate true
    git push --quiet --force "$checkout" "$commit:refs/bocage/ci"
    cd "$checkout" || exit
    git checkout --quiet --force --detach "$commit"
    git clean --quiet -ffdx
    echo "Commit $commit in $checkout"
}

# pip_install REQUIREMENT...: into CI's virtual environment, whose programs are in $python_bin.
python_bin="$cache/python/bin"
pip_install() {
    # An environment stops working when its interpreter is replaced.
    "$python_bin/python" -m pip --version &>/dev/null || python3 -m venv --clear "$cache/python"
    "$python_bin/python" -m pip install --quiet --disable-pip-version-check "$@"
}

# counted COMMAND...: runs tests, and fails if none ran. It repeats failures last, where a truncated log keeps them.
# The step's output and nextest's report, which has each test's time, stay in the cache until its next run.
counted() {
    local log="$cache/reports/$current.log" junit=target/nextest/default/junit.xml status=0
    mkdir -p "$cache/reports"
    "$@" 2>&1 | tee "$log" || status=$?
    [[ ! -e "$junit" ]] || mv "$junit" "$cache/reports/$current.xml"
    echo "The slowest tests:"
    sed -En 's/^ +(PASS|FAIL) \[ *([0-9]+)\.[0-9]+s\] \([ 0-9/]+\)/\2 s/p' "$log" | sort -urn | sed -n 1,10p
    if ((status != 0)); then
        sed -En '/^failures:$/,/^test result: /p; /^ +Summary \[/,/^error: test run failed/p' "$log" |
            grep -A 15 ' panicked at ' || true
        grep -E '^ +(FAIL|TIMEOUT|SIG[A-Z]+) .*\[' "$log" | sort -u || true
    fi
    # The summary lines of libtest and of nextest.
    awk '/^test result: |^ +Summary \[/ { gsub(/[,;]/, ""); for (i = 2; i <= NF; i++) n[$i] += $(i - 1) }
         END { printf "%d tests passed, %d failed, %d ignored\n", n["passed"], n["failed"], n["ignored"] + n["skipped"]
               exit n["passed"] == 0 }' "$log" && return "$status"
}
