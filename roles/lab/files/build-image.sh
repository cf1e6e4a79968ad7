# Builds the missing images of a lab, in the directory with the build context. tasks/image.yml sets the upper-case variables.
set -euo pipefail
packages='ca-certificates dbus iproute2 nftables openssh-server procps python3 python3-apt systemd systemd-sysv'
install='apt-get install --quiet --yes --no-install-recommends'
configure='sh /tmp/context/configure-image.sh'
# Another lab may be building the same image.
partial_image=$PLAIN_IMAGE.partial-$$

# Arguments: the new image, its base, and the command that makes the difference.
extend() {
  podman build $RUNTIME_OPTIONS --quiet --layers=false --network=host --pull=never --label="$LABEL" \
    --tag="$1" --build-arg="BASE=$2" --build-arg="STEP=$3" .
}

# Like Debian's slim images, it has no documentation. Some packages need the directories of the manual pages.
bootstrap() {
  mmdebstrap --quiet --variant=minbase --components="$COMPONENTS" --include="$packages" --aptopt=apt.conf --skip=cleanup/apt/lists \
    --dpkgopt=force-unsafe-io --dpkgopt=path-exclude=/usr/share/{doc,info,locale,man}/'*' --dpkgopt='path-include=/usr/share/man/man[0-9]' \
    --customize-hook='cp -r . "$1/tmp/context"' --customize-hook="chroot \"\$1\" $configure" "$RELEASE" - |
    podman import --quiet --change="LABEL $LABEL" --change='STOPSIGNAL SIGRTMIN+3' \
      --change='ENV container=podman' --change='ENV DEBIAN_FRONTEND=noninteractive' - "$partial_image"
  # Podman also imports an archive that was cut short.
  podman tag "$partial_image" "$PLAIN_IMAGE"
}

if podman image exists "$PLAIN_IMAGE"; then
  :
elif timeout 120 podman pull --quiet "$BASE_IMAGE"; then
  extend "$PLAIN_IMAGE" "$BASE_IMAGE" "$install $packages && $configure"
else
  trap 'podman image rm --ignore "$partial_image"' EXIT
  bootstrap
fi
[ -z "$PRELOADED" ] || extend "$IMAGE" "$PLAIN_IMAGE" "$install --download-only $PRELOADED"
