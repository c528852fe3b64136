import os

# Servers run the source unless a folder of compiled code is named (`make test-compiled`).
os.environ.setdefault("RACOS_COMPILED", "")
