# Each target, and what it needs. Its corpus has the same name.
fuzz_targets = {
  'artifact': [format],
  'chunks': [format],
  'compare': [compare],
  'container': [container, jansson],
  'device': [gpumem, jansson],
  'extents': [snapshot],
  'floats': [copy],
  'gguf': [model],
  'images': [criu, criu_messages],
  'keys': [keys],
  'kube': [kube],
  'location': [location],
  'log': [criu, jansson],
  'manifest': [snapshot],
  'name': [snapshot],
  'network': [criu, criu_messages],
  'pod': [snapshot, kube_auto, pods, protocol],
  'proc': [proc],
  'profiles': [transfer_s3],
  'reader': [snapshot],
  'registry': [transfer_oci],
  'review': [pods],
  'rootfs': [rootfs],
  'runtime': [container, cri_messages, kube],
  'safetensors': [model],
  'transfer': [wire],
  's3': [transfer_s3],
}
# Parts of larger libraries, without the rest.
fuzz_more_sources = {
  'pod': files('../../src/programs/agent/requests/order.c', '../../src/programs/agent/requests/pod-order.c',
    '../../src/programs/agent/requests/pod.c', '../../src/programs/agent/requests/protocol.c',
    '../../src/programs/agent/requests/auto.c'),
  'proc': changed_texts,
  'review': files('../../src/programs/operator/webhook/review.c'),
}

have_libfuzzer = cc.get_id() == 'clang' and cc.links(
  '#include <stddef.h>\n#include <stdint.h>\nint LLVMFuzzerTestOneInput(const uint8_t *d, size_t n);'
  + 'int LLVMFuzzerTestOneInput(const uint8_t *d, size_t n) { return d && n > 9; }',
  args: '-fsanitize=fuzzer', name: 'libFuzzer')

fuzzers = []
foreach target, needs : fuzz_targets
  sources = ['fuzz-' + target + '.c', 'fuzz.c', fuzz_more_sources.get(target, [])]
  test('fuzz-replay-' + target,
    executable('fuzz-replay-' + target, sources, 'replay.c', dependencies: [basic, needs, quick_link]),
    args: meson.current_source_dir() / 'corpus' / target, suite: 'fuzz', timeout: 300)
  if have_libfuzzer
    fuzzers += executable('fuzz-' + target, sources, dependencies: [basic, needs],
      link_args: '-fsanitize=fuzzer', build_by_default: false)
  endif
endforeach
if have_libfuzzer
  alias_target('fuzzers', fuzzers)
endif
