#!/usr/bin/env bash
# Usage: deploy/packaging/build.sh FOLDER [deb] [tarball] [image]
# Builds the named packages, or all three, into FOLDER. docs/internals/decisions/045 explains their design.
# ORC_BIN names a program to pack into the .deb and the image, instead of a release build.
# BUILD_PROFILE=lto selects the Cargo profile with link-time optimization.
set -euo pipefail
umask 022
[ $# -gt 0 ] || { echo "usage: $0 FOLDER [deb] [tarball] [image]" >&2; exit 2; }
mkdir -p "$1"
out=$(realpath "$1")
shift
[ $# -gt 0 ] || set -- deb tarball image
binary=${ORC_BIN:+$(realpath "$ORC_BIN")}
cd "$(dirname "$0")/../.."

version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
profile=${BUILD_PROFILE:-release}
release="${CARGO_TARGET_DIR:-target}/$profile/orc"
work=$(mktemp -d -t orc-packages-XXXXXX)
trap 'rm -rf "$work"' EXIT

fail() { echo "error: $*" >&2; exit 1; }
say() { echo "• ${SECONDS}s  $*"; }

# Leaves the program in $work/orc. Symbols stay, so that backtraces and profiles name functions.
build_dynamic() {
  [ ! -e "$work/orc" ] || return 0
  [ -n "$binary" ] || { make --silent setup-release; cargo build --profile "$profile" --locked -p orc-node --bin orc; }
  strip --strip-debug "${binary:-$release}" -o "$work/orc"
}

# Leaves the program in $work/orc-static. Only the last crate is compiled again.
build_static() {
  make --silent setup-release
  cc -O2 -fPIC -c deploy/packaging/static_lookup.c -o "$work/static_lookup.o"
  # The bindings of RocksDB ask for the shared libstdc++. This linker script answers with the static one.
  echo "INPUT($(c++ -print-file-name=libstdc++.a))" >"$work/libstdc++.so"
  # Packed relocations save each process 5 MiB, but need glibc 2.36. The other packages must run with older ones too.
  local packed=()
  ! getconf GNU_LIBC_VERSION | sed '1i glibc 2.36' | sort --version-sort --check=quiet ||
    packed=(-C 'link-arg=-Wl,-z,pack-relative-relocs')
  cargo rustc --profile "$profile" --locked -p orc-node --bin orc -- "${packed[@]}" \
    -C target-feature=+crt-static -L "native=$work" -C "link-arg=$work/static_lookup.o"
  strip --strip-debug "$release" -o "$work/orc-static"
  ! readelf --dynamic "$work/orc-static" | grep NEEDED || fail "the program for the tarball needs shared libraries"
}

# install_files PROGRAM PREFIX: the files that the .deb and the tarball share.
install_files() {
  local orc=(env -i "$1") share=$2/share
  install -D -m 755 "$1" "$2/bin/orc"
  mkdir -p "$share"/{orc,doc/orc,bash-completion/completions,zsh/site-functions,fish/vendor_completions.d}
  "${orc[@]}" man "$share/man/man1"
  gzip --best --no-name "$share"/man/man1/*.1
  "${orc[@]}" completions bash >"$share/bash-completion/completions/orc"
  "${orc[@]}" completions zsh >"$share/zsh/site-functions/_orc"
  "${orc[@]}" completions fish >"$share/fish/vendor_completions.d/orc.fish"
  "${orc[@]}" server --print-config --node-id 1 --data-dir /var/lib/orc --access on >"$share/orc/orc.toml"
  install -m 644 -t "$share/orc" deploy/packaging/systemd/*.conf
  install -D -m 644 -t "$share/orc/apparmor" deploy/packaging/apparmor/orc-worker
  install -m 644 LICENSE "$share/doc/orc/copyright"
  install -m 644 docs/operations/install.md "$share/doc/orc"
  install -D -m 644 -t "$share/doc/orc/examples" examples/*.yaml
  [ -e "$work/licenses.gz" ] || python3 deploy/packaging/licenses.py | gzip --best --no-name >"$work/licenses.gz"
  install -m 644 "$work/licenses.gz" "$share/doc/orc/third-party-licenses.gz"
}

deb() {
  command -v dpkg-shlibdeps >/dev/null || fail "a .deb needs dpkg-shlibdeps: apt-get install dpkg-dev"
  build_dynamic
  local root=$work/deb architecture libraries
  install_files "$work/orc" "$root/usr"
  mv "$root"/usr/share/zsh/{site-functions,vendor-completions}
  install -D -m 644 -t "$root/lib/systemd/system" deploy/packaging/systemd/*.service
  install -D -m 755 -t "$root/DEBIAN" deploy/packaging/debian/{postinst,prerm,postrm}
  # dpkg-shlibdeps runs only beside a file debian/control.
  install -D /dev/null "$work/debian/control"
  libraries=$(cd "$work" && dpkg-shlibdeps -O deb/usr/bin/orc | sed 's/^shlibs:Depends=//')
  architecture=$(dpkg --print-architecture)
  sed -e "s/@VERSION@/$version/; s/@ARCHITECTURE@/$architecture/; s/@LIBRARIES@/$libraries/" \
    -e "s/@SIZE@/$(du -sk "$root" | cut -f1)/" deploy/packaging/debian/control >"$root/DEBIAN/control"
  (cd "$root" && find lib usr -type f -exec md5sum {} + >DEBIAN/md5sums)
  dpkg-deb --root-owner-group --build "$root" "$out/orc_${version}_$architecture.deb" >/dev/null
}

tarball() {
  build_static
  local name unit
  name=orc-$version-linux-$(uname -m)
  install_files "$work/orc-static" "$work/$name"
  mkdir -p "$work/$name/lib/systemd/system"
  for unit in deploy/packaging/systemd/*.service; do
    sed 's|/usr/bin/orc|/usr/local/bin/orc|' "$unit" >"$work/$name/lib/systemd/system/${unit##*/}"
  done
  tar -C "$work" --owner=0 --group=0 --numeric-owner --sort=name -czf "$out/$name.tar.gz" "$name"
}

image() {
  build_dynamic
  local engine=()
  docker version >/dev/null 2>&1 || engine=(tools/with_docker.sh)
  # shellcheck disable=SC2016 # The inner shell expands its arguments.
  "${engine[@]}" bash -euo pipefail -c 'docker/image.sh "$1" "$2"; docker save "$2" | gzip --fast >"$3"' bash \
    "$work/orc" "orc:$version" "$out/orc-$version-image-$(uname -m).tar.gz"
}

for package in "$@"; do
  case $package in
    deb | tarball | image) say "building the $package" && "$package" ;;
    *) fail "unknown package '$package': name deb, tarball or image" ;;
  esac
done
(cd "$out" && sha256sum orc[-_]"$version"* >SHA256SUMS && du -h orc[-_]"$version"*)
say "the packages are in $out"
