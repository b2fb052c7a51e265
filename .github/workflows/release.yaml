# Publishes the images, the chart, the archives and the packages of a tag. This file has been linted, but has never run.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: write
  packages: write
jobs:
  release:
    runs-on: ubuntu-24.04
    container: debian:12
    defaults:
      run:
        shell: bash
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates gh git make skopeo
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: azure/setup-helm@v4
      - name: Check that the tag names this version
        run: grep -F "LARDER_VERSION \"${GITHUB_REF_NAME#v}\"" common/base/version.h
      - name: Build
        run: |
          git config --global --add safe.directory "$PWD"
          make dist
          make dist-arm64
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          skopeo login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
          helm registry login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
          make push REGISTRY="ghcr.io/${GITHUB_REPOSITORY,,}"
          gh release create "$GITHUB_REF_NAME" --generate-notes build/dist/*
