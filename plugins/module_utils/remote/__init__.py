"""The hosts' side of the on-call operations. It does not import Ansible, which a host would take longer to compile than to answer."""
