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
  # RevokeToken and RevokeAccessor are idempotent, unlike in the contract. That only allows more
  # retries. Remove this exception when a release records the contract again.
  ignore_only:
    RPC_SAME_IDEMPOTENCY_LEVEL:
      - tenure/v1/token.proto
