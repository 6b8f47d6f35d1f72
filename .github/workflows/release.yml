# Builds every artifact of a release, tries the wheel, and attaches them to the run. It publishes nothing to a registry.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  programs:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Check that the tag names the version
        if: github.ref_type == 'tag'
        run: grep --quiet --line-regexp --fixed-strings "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Build the programs and the Debian package
        # Programs that are built on the runner itself need a newer C library than 2.34.
        run: |
          docker run --rm --volume "$PWD:/checkout" --workdir /checkout --env GIT_CONFIG_COUNT=1 \
            --env GIT_CONFIG_KEY_0=safe.directory --env GIT_CONFIG_VALUE_0=/checkout \
            debian:12 scripts/package --only deb artifacts
          sudo rm -rf .venv
          sudo chown -R "$(id -u):$(id -g)" .
      - name: Build the wheel, the tar archive and the image
        env:
          BREAKWATER_PREBUILT: ${{ github.workspace }}/target/dist
        run: |
          scripts/package --only wheel artifacts
          scripts/package --only tar artifacts
          scripts/image --host breakwater-region
          docker save breakwater-region | gzip -n >artifacts/breakwater-region-image.tar.gz
      - name: Build the npm package
        working-directory: packaging/node
        run: |
          cp ../../LICENSE .
          npm pack --pack-destination ../../artifacts
      - name: List the checksums
        working-directory: artifacts
        run: |
          checksums=$(sha256sum -- *)
          echo "$checksums" | tee SHA256SUMS
      - uses: actions/upload-artifact@v6
        with:
          name: breakwater
          path: artifacts
          if-no-files-found: error
          compression-level: 0

  try:
    needs: programs
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-latest]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: breakwater
          path: artifacts
      - id: region
        uses: ./packaging/action
        with:
          package: artifacts/*.whl
          engines: postgresql mariadb mysql redis
      - name: Call the region
        env:
          ENDPOINT: ${{ steps.region.outputs.endpoint }}
        run: |
          test "$AWS_ENDPOINT_URL" = "$ENDPOINT"
          aws sts get-caller-identity
          breakwater status
