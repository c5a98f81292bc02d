/* SPDX-License-Identifier: Apache-2.0 */
#include "host/compare/table.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/text.h"

static void file_row_done(struct file_row *row)
{
    free(row->path);
    free(row->real);
    json_decref(row->findings);
    json_decref(row->identity);
}

int file_table_add(struct file_table *table, struct file_row row, struct error *error)
{
    if (ARRAY_GROW(table->rows, table->count) < 0) {
        file_row_done(&row);
        return error_set(error, "out-of-memory", ENOMEM, "Can't compare the files");
    }
    table->rows[table->count++] = row;
    return 0;
}

void file_table_done(struct file_table *table)
{
    for (size_t i = 0; i < table->count; i++)
        file_row_done(&table->rows[i]);
    free(STEAL_PTR(table->rows));
    table->count = 0;
}

void file_row_note(struct file_row *row, const char *path, enum file_difference difference,
                   enum file_effect effect, const char *format, ...)
{
    CLEANUP(free_ptr) char *sentence = NULL;
    va_list arguments;

    row->difference = MAX(row->difference, difference);
    row->effect = MAX(row->effect, effect);
    if (effect == EFFECT_NONE)
        return;
    va_start(arguments, format);
    sentence = text_vformat(format, arguments);
    va_end(arguments);
    if (!row->findings)
        row->findings = json_object();
    (void)json_object_set_new_nocheck(row->findings, path, json_string_nocheck(sentence));
}

void file_table_collect(const struct file_table *table, enum file_effect effect, json_t *findings)
{
    for (size_t i = 0; i < table->count; i++)
        if (table->rows[i].effect == effect)
            (void)json_object_update_missing(findings, table->rows[i].findings);
}

char *file_findings_join(json_t *findings, size_t bytes)
{
    CLEANUP(buffer_done) struct buffer text = BUFFER_INIT(bytes);
    size_t left = json_object_size(findings);

    for (void *at = json_object_iter(findings);
         at && buffer_printf(&text, "%s%s", text.length ? "; " : "",
                             json_string_value(json_object_iter_value(at))) == 0;
         at = json_object_iter_next(findings, at))
        left--;
    if (text.length == 0)
        return left ? text_copy("A file with a very long name differs") : NULL;
    return left ? text_format("%s; and %zu more", text.data, left) : text_copy(text.data);
}

char *file_table_format(const struct file_table *table, enum file_effect effect, size_t bytes)
{
    json_auto_t *findings = json_object();
    CLEANUP(free_ptr) char *text = NULL;

    file_table_collect(table, effect, findings);
    text = file_findings_join(findings, bytes);
    if (effect == EFFECT_NOTE_SAMPLED || json_object_size(findings) <= 1)
        return STEAL_PTR(text);
    return text_format("%zu files differ: %s", json_object_size(findings), text);
}
