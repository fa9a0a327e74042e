/* A static program must not load the name service modules of another C library, because they can crash it.
 * This file limits its lookups to the modules that are built into glibc 2.34 and newer. */
#include <nss.h>

__attribute__((constructor)) static void use_built_in_modules(void) {
  __nss_configure_lookup("hosts", "files dns");
  __nss_configure_lookup("services", "files");
  __nss_configure_lookup("passwd", "files");
  __nss_configure_lookup("group", "files");
}
