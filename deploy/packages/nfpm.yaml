# The .deb and the .rpm of `make dist`. internal/tools/dist sets the variables, and stages the
# sources: this directory and the contents of the release archive.
name: coordd
arch: ${ARCH}
version: ${VERSION}
version_schema: none
release: "1"
section: net
priority: optional
maintainer: ${MAINTAINER}
homepage: https://github.com/coordd/coordd
license: Apache-2.0
description: |-
  Distributed locks, leader election and unique IDs
  coordd provides locks with fencing tokens, leader election, shards, run-once
  jobs and unique IDs, replicated with Raft.

  This package contains the server and the command-line client. Installing it
  does not start the server, and upgrading it does not restart the server.

# The package owns no data directory, so removing or purging it keeps the data.
contents:
  - {src: coordd, dst: /usr/bin/coordd}
  - {src: doc/systemd/coordd.service, dst: /usr/lib/systemd/system/coordd.service}
  - {src: coordd.preset, dst: /usr/lib/systemd/system-preset/90-coordd.preset}
  - {dst: /etc/coordd, type: dir}
  - {src: doc/systemd/coordd.yaml, dst: /etc/coordd/coordd.yaml, type: config|noreplace}
  - {src: man/*.1.gz, dst: /usr/share/man/man1/}
  - {src: doc, dst: /usr/share/doc/coordd, type: tree}
  - {src: completions/coordd.bash, dst: /usr/share/bash-completion/completions/coordd}
  - {src: completions/coordd.fish, dst: /usr/share/fish/vendor_completions.d/coordd.fish}

  - {packager: deb, src: completions/coordd.zsh, dst: /usr/share/zsh/vendor-completions/_coordd}
  - {packager: deb, src: copyright, dst: /usr/share/doc/coordd/copyright}
  - {packager: deb, src: changelog.Debian.gz, dst: /usr/share/doc/coordd/changelog.Debian.gz}
  - {packager: deb, src: lintian-overrides, dst: /usr/share/lintian/overrides/coordd}
  - {packager: deb, src: needrestart.conf, dst: /etc/needrestart/conf.d/coordd.conf, type: config}

  - {packager: rpm, src: completions/coordd.zsh, dst: /usr/share/zsh/site-functions/_coordd}
  - {packager: rpm, dst: /usr/share/licenses/coordd, type: dir}
  - {packager: rpm, src: doc/LICENSE, dst: /usr/share/licenses/coordd/LICENSE, type: license}
  - {packager: rpm, src: doc/THIRD-PARTY-LICENSES, dst: /usr/share/licenses/coordd/THIRD-PARTY-LICENSES, type: license}

scripts:
  preinstall: doc/systemd/setup.sh
  postinstall: reload.sh
  preremove: preremove.sh
  postremove: reload.sh

# The unit reloads the server with /bin/kill, which RPM distributions always install.
overrides:
  deb:
    depends: [procps]
  rpm:
    depends: [/usr/sbin/useradd]

deb:
  predepends: [passwd]

rpm:
  buildhost: localhost # the default, the host's name, is not reproducible
