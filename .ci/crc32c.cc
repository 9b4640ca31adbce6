// RocksDB selects its x86 CRC-32C code at compile time. .ci/rocksdb therefore compiles that code
// three times, and this file selects one copy at run time.

#include <cpuid.h>

#define Extend ExtendPortable
#include "util/crc32c.cc"
#undef Extend

namespace rocksdb_sse42::crc32c {
uint32_t Extend(uint32_t crc, const char* data, size_t size);
}

namespace rocksdb_pclmul::crc32c {
uint32_t Extend(uint32_t crc, const char* data, size_t size);
}

namespace rocksdb::crc32c {

static Function FastestSupported() {
  unsigned eax, ebx, features, edx;
  __cpuid(1, eax, ebx, features, edx);

  if (!(features & bit_SSE4_2)) {
    return ExtendPortable;
  }
  if (!(features & bit_PCLMUL)) {
    return rocksdb_sse42::crc32c::Extend;
  }
  return rocksdb_pclmul::crc32c::Extend;
}

uint32_t Extend(uint32_t crc, const char* data, size_t size) {
  static const Function extend = FastestSupported();
  return extend(crc, data, size);
}

}  // namespace rocksdb::crc32c
