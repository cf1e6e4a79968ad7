# Runs in a new image, with the build context in /tmp/context. The result resembles a cloud image: it has nothing of a deployment.
set -eu
cd /tmp/context

# pip inside a host meets the same network as on the controller.
cp pip.conf /etc/pip.conf
cp -r ca-certificates/. /usr/local/share/ca-certificates/
update-ca-certificates

# Each host creates its own keys.
rm -f /etc/ssh/ssh_host_*
install -d -m 0700 /root/.ssh
mkdir -p /etc/systemd/system/ssh.service.d
printf '[Service]\nExecStartPre=\nExecStartPre=/usr/bin/ssh-keygen -A\nExecStartPre=/usr/sbin/sshd -t\n' \
  > /etc/systemd/system/ssh.service.d/host-keys.conf
systemctl enable ssh.service
# Under sudo, a host inherits the user's audit login UID and may not change it. pam_loginuid would then end every ssh session.
sed -i '/pam_loginuid/s/required/optional/' /etc/pam.d/sshd

systemctl mask systemd-networkd-wait-online.service
# The hosts share this account's cache, so it has the same ID on all of them.
useradd --system --uid 900 --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin celery-build
