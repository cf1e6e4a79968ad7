---
# The quickstart with its optional parts: web servers, monitoring, a cache and a log collector. The last tests move it into containers.
