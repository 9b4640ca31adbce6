version: v2
lint:
  use:
    - STANDARD
    - COMMENTS
  # Not a public contract: what nodes say to one another and keep on disk.
  ignore:
    - tenure/internal
    - tenure/state
breaking:
  # Sources and JSON of clients keep working, not the bytes alone.
  use:
    - FILE
