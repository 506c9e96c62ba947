# Builds a release from a tag, and drafts it. Only the last job gets the signing key, and it compiles nothing.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
defaults:
  run:
    shell: bash
jobs:
  build:
    strategy:
      matrix:
        # The package needs a glibc no older than the one it was built on.
        os: [ubuntu-22.04, ubuntu-22.04-arm, macos-14, windows-2022]
    runs-on: ${{ matrix.os }}
    steps:
      # The binary embeds text files, which must keep their line ends.
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup default "$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)"
      - if: runner.os == 'Linux'
        run: cargo install --locked cargo-deb
      - run: scripts/release --no-sign release
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.os }}
          path: release
  sign:
    needs: build
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          path: release
          merge-multiple: true
      - env:
          RELEASE_KEY: ${{ secrets.RELEASE_KEY }}
        run: |
          umask 077
          echo "$RELEASE_KEY" >"$RUNNER_TEMP/key.pem"
          scripts/release --key "$RUNNER_TEMP/key.pem" --no-build release
      - env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "$GITHUB_REF_NAME" release/*
