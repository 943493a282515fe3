# SPDX-License-Identifier: Apache-2.0
# base/have.h says what the system has; each HAVE_ is 0 or 1. A row is a header, a symbol that it
# must declare, and whether -Dportable=true does without it, so that its fallback can run on Linux.
on_linux = host_machine.system() == 'linux'
features = configuration_data()
foreach name, check : {
    'ACCEPT4': ['sys/socket.h', 'accept4', true],
    'EPOLL_PWAIT2': ['sys/syscall.h', 'SYS_epoll_pwait2', true],
    'ERROR_QUEUE': ['linux/errqueue.h', 'SO_EE_ORIGIN_ICMP', false],
    'EXPLICIT_BZERO': ['strings.h', 'explicit_bzero', false],
    'GETATTR_NP': ['pthread.h', 'pthread_getattr_np', true],
    'KQUEUE': ['sys/event.h', 'kqueue', false],
    'MALLOPT': ['malloc.h', 'M_TOP_PAD', true],
    'MEMBARRIER': ['linux/membarrier.h', 'MEMBARRIER_CMD_PRIVATE_EXPEDITED', true],
    'MEMPOLICY': ['linux/mempolicy.h', 'MPOL_PREFERRED', true],
    'MEMRCHR': ['string.h', 'memrchr', false],
    'PPOLL': ['poll.h', 'ppoll', true],
    'PWRITEV2': ['sys/uio.h', 'pwritev2', true],
    'STATX': ['linux/stat.h', 'STATX_DIOALIGN', true],
    'STRERRORNAME': ['string.h', 'strerrorname_np', true],
    'UDP_OFFLOAD': ['netinet/udp.h', 'UDP_GRO', true],
  }
  features.set10('HAVE_' + name, not (check[2] and get_option('portable')) and
    cc.has_header_symbol(check[0], check[1], args: '-D_GNU_SOURCE',
      prefix: '#include <string.h>\n#include <sys/types.h>\n#include <netinet/in.h>'))
endforeach
# Every Linux that Skein supports has these. Other systems reuse some of the names with other rules.
foreach name : ['AFFINITY', 'EPOLL', 'EVENTFD', 'FALLOCATE', 'HUGE_PAGES', 'INOTIFY',
    'LINUX_MADVISE', 'PIDFD', 'SENDMMSG', 'SIGNALFD', 'SPLICE', 'THREAD_TIMERS']
  features.set10('HAVE_' + name, linux_calls)
endforeach
features.set10('HAVE_ABSTRACT_SOCKETS', on_linux)
features.set10('HAVE_IO_URING', liburing.found())
configure_file(output: 'have.h', configuration: features)
# The two best backends of this build, for tests that run on more than one.
test_backends = []
foreach kind : ['io_uring', 'epoll', 'kqueue', 'poll']
  if test_backends.length() < 2 and features.get('HAVE_' + kind.to_upper(), 1) == 1
    test_backends += kind
  endif
endforeach

base_lib = static_library('skein_base',
  'arena.c', 'audit.c', 'text/base64.c', 'hash/sha1.c', 'text/real.c', 'text/utf8.c', 'bytes.c', 'callback.c', 'hash/crc32c.c', 'die.c', 'error.c', 'text/url.c', 'text/host_port.c', 'text/escape.c', 'hash/hash_slot.c', 'hash/table.c', 'link_window.c', 'mem.c', 'mem_cache.c', 'mutation.c', 'prng.c', 'sometimes.c', 'spare.c', 'surplus.c', 'usage.c', 'version.c', 'wire.c',
  include_directories: inc)
base = declare_dependency(link_with: base_lib, include_directories: inc)

if build_tests
  foreach t : ['arena', 'base', 'hash/crc32c', 'link_window', 'mem', 'text/real', 'text/text']
    test('base/' + fs.name(t),
      executable('base_' + fs.name(t) + '_test', t + '_test.c', dependencies: [base, cmocka]),
      suite: 'unit', protocol: 'exitcode')
  endforeach
endif
