install_man(files('../../../man/cuda-checkpoint.1'))
cuda_checkpoint = executable('cuda-checkpoint', 'main.c',
  include_directories: source_dir, dependencies: [cuda, gpumem], install: true)
