/* SPDX-License-Identifier: Apache-2.0 */
/* CRIU's plugins. They are loaded before CRIU enters a container, where it must not load
 * anything. */
#pragma once

/* Loads all plugins of a directory. Ends CRIU when one can't be loaded. */
void plugins_load(const char *directory);

/* From this call on dlopen(3) only returns these plugins. */
void plugins_end_loading(void);

/* The inventory among the images names the plugins that a restore needs. Memory that is saved
 * beside the images counts as a plugin. So CRIU alone refuses to restore these images, instead of
 * giving the processes zeros in the place of that memory. */
void plugins_require_memory(void); /* for the images that are being saved */
void plugins_provide_memory(void); /* for the images that are being restored */
