# Publishes the version of a tag. CONTRIBUTING.md says what the owner sets up first.
name: Release

on:
  push:
    tags: ['v[0-9]*']

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  # Only this job has credentials. It runs no code of the repository or of its dependencies.
  publish:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    defaults:
      run:
        shell: bash
    env:
      IS_PRERELEASE: ${{ contains(github.ref_name, '-') }}
    steps:
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: actions/download-artifact@v8
        with:
          name: release
      - name: Check the files, and derive the names
        run: |
          sha256sum --check --strict SHA256SUMS
          echo "VERSION=${GITHUB_REF_NAME#v}" >>"$GITHUB_ENV"
          echo "REGISTRY=ghcr.io/${GITHUB_REPOSITORY,,}" >>"$GITHUB_ENV"

      # First, so that nothing is published until the owner has made this workflow a trusted publisher at npm.
      - name: Publish the packages
        env:
          NPM_CONFIG_TAG: ${{ env.IS_PRERELEASE == 'true' && 'next' || 'latest' }}
        run: |
          # Dependencies come first, so that each published package can be installed also if this job fails.
          edges='.name as $name | $name, (.dependencies // {} | keys[]) | "\(.) \($name)"'
          names=$(for file in ./*.tgz; do tar -xOf "$file" package/package.json; done | jq -r "$edges" | tsort)
          for name in $names; do
            file=./$(tr / - <<<"${name#@}")-$VERSION.tgz
            if [[ ! -f $file ]]; then continue; fi
            integrity=sha512-$(openssl dgst -sha512 -binary "$file" | base64 -w0)
            # An earlier attempt of this job can have published the same file.
            if [[ $(npm view "$name@$VERSION" dist.integrity 2>/dev/null) != "$integrity" ]]; then
              npm publish "$file" --provenance
            fi
          done

      - name: Publish the image and the chart
        id: push
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          docker load --input "atoll-image-$VERSION.tar.gz"
          docker tag "localhost/atoll-region:$VERSION" "$REGISTRY/region:$VERSION"
          docker push "$REGISTRY/region:$VERSION" | tee push.log
          digest=$(grep -oP 'digest: \Ksha256:\w+' push.log)
          echo "digest=$digest" >>"$GITHUB_OUTPUT"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm push "atoll-chart-$VERSION.tar.gz" "oci://$REGISTRY/charts"
      - uses: actions/attest-build-provenance@v4
        with:
          subject-name: ${{ env.REGISTRY }}/region
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true
          # The record would need a further permission, and only organizations can have one.
          create-storage-record: false

      - uses: actions/attest-build-provenance@v4
        with:
          subject-checksums: SHA256SUMS
      - name: Publish all files as a release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release create "$GITHUB_REF_NAME" atoll-* SHA256SUMS --repo "$GITHUB_REPOSITORY" --verify-tag \
            --prerelease="$IS_PRERELEASE" \
            --notes "[Changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)"
