"""The loads that `isolation.py` puts beside an unrelated producer."""

import measure  # It makes the harness importable.
