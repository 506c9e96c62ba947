# The tests that `scripts/test` ignores, as a nextest filter for each step of .ci/full that runs some.
# `.ci/run suites` fails if an ignored test matches none of them.
# shellcheck shell=bash

simulated=(bocage-{base,store,membership,scheduling,raft,cell,app,protocol,simulator})

benchmarks='test(/benchmark/)'
large='package(bocage) & test(/^hosting::(backups::scale|fire|heavy)::|five_gibibytes|a_hundred_thousand/)'
soak='package(bocage) & test(/^hosting::soak::/)'

declare -A suites=(
    # `simulations` runs those that only the dev profile ignores, and `sweeps` the rest.
    [simulations]="package(/^($(IFS='|' && echo "${simulated[*]}"))\$/)"
    [hosting]="package(bocage) & test(/^(hosting|hoster|internet::slow)::/) - ($large) - ($soak) - $benchmarks"
    [large]="($large) - $benchmarks"
    [storage]="package(/^bocage-(backup|blob|container|s3|volume)\$/) - $benchmarks"
    [benchmarks]="package(/^bocage(-container|-volume)?\$/) & $benchmarks"
    [soak]=$soak
    [invoices]='package(bocage-billing)'
)

# ignored_tests FILTER: the matching tests that the dev profile ignores, one per line.
ignored_tests() {
    cargo-nextest nextest list --locked --workspace --cargo-quiet --message-format=oneline --run-ignored=only \
        --filterset "$1"
}

check_suites() {
    local name tests all='none()'
    need_nextest
    for name in "${!suites[@]}"; do
        all+=" | (${suites[$name]})"
    done
    tests=$(ignored_tests "not ($all)")
    if [[ -n "$tests" ]]; then
        printf 'No step runs these ignored tests:\n%s\nAdd them to a filter in .ci/suites.sh.\n' "$tests"
        return 1
    fi
    echo "Every ignored test belongs to a step."
}
