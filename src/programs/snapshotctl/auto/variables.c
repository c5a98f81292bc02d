/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/variables.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text-list.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "data/remote/location.h"

enum { NAMES_MAXIMUM = 4096 };

/* A name that is missing here costs a cold start, whose line names it. A pattern would also match
 * settings of programs, which a copy would then ignore. */
static const char *const session_variables[] = {
    /* shells and their prompts */
    "_", "SHLVL", "PWD", "OLDPWD", "PS1", "PROMPT_COMMAND", "HISTCONTROL", "HISTFILE",
    "HISTFILESIZE", "HISTIGNORE", "HISTSIZE", "HISTTIMEFORMAT", "LS_COLORS", "STARSHIP_SESSION_KEY",
    "STARSHIP_SHELL", "ATUIN_HISTORY_ID", "ATUIN_SESSION", "MAKEFLAGS", "MAKELEVEL", "MAKE_TERMERR",
    "MAKE_TERMOUT", "MFLAGS",
    /* terminals */
    "TERM", "TERM_PROGRAM", "TERM_PROGRAM_VERSION", "TERM_SESSION_ID", "TERMCAP", "COLORTERM",
    "COLORFGBG", "COLUMNS", "LINES", "GPG_TTY", "TMUX", "TMUX_PANE", "TMUX_TMPDIR", "STY",
    "WINDOWID", "ZELLIJ", "ZELLIJ_PANE_ID", "ZELLIJ_SESSION_NAME", "ALACRITTY_LOG",
    "ALACRITTY_SOCKET", "ALACRITTY_WINDOW_ID", "GHOSTTY_BIN_DIR", "GHOSTTY_RESOURCES_DIR",
    "GHOSTTY_SHELL_FEATURES", "GNOME_TERMINAL_SCREEN", "GNOME_TERMINAL_SERVICE", "ITERM_PROFILE",
    "ITERM_SESSION_ID", "KITTY_INSTALLATION_DIR", "KITTY_LISTEN_ON", "KITTY_PID",
    "KITTY_PUBLIC_KEY", "KITTY_WINDOW_ID", "KONSOLE_DBUS_SERVICE", "KONSOLE_DBUS_SESSION",
    "KONSOLE_DBUS_WINDOW", "KONSOLE_VERSION", "LC_TERMINAL", "LC_TERMINAL_VERSION",
    "TERMINATOR_DBUS_NAME", "TERMINATOR_DBUS_PATH", "TERMINATOR_UUID", "VTE_VERSION",
    "WEZTERM_PANE", "WEZTERM_UNIX_SOCKET", "WT_PROFILE_ID", "WT_SESSION",
    /* editors */
    "VSCODE_GIT_ASKPASS_EXTRA_ARGS", "VSCODE_GIT_ASKPASS_MAIN", "VSCODE_GIT_ASKPASS_NODE",
    "VSCODE_GIT_IPC_HANDLE", "VSCODE_INJECTION", "VSCODE_IPC_HOOK_CLI", "GIT_ASKPASS", "BROWSER",
    /* logins and desktops */
    "SSH_AGENT_PID", "SSH_AUTH_SOCK", "SSH_CLIENT", "SSH_CONNECTION", "SSH_ORIGINAL_COMMAND",
    "SSH_TTY", "SSH_USER_AUTH", "SUDO_COMMAND", "SUDO_GID", "SUDO_HOME", "SUDO_TTY", "SUDO_UID",
    "SUDO_USER", "MAIL", "MOTD_SHOWN", "DISPLAY", "WAYLAND_DISPLAY", "XAUTHORITY",
    "XDG_SESSION_CLASS", "XDG_SESSION_DESKTOP", "XDG_SESSION_ID", "XDG_SESSION_PATH",
    "XDG_SESSION_TYPE", "XDG_SEAT", "XDG_SEAT_PATH", "XDG_VTNR", "DBUS_SESSION_BUS_ADDRESS",
    "SESSION_MANAGER", "KRB5CCNAME", "WSL_INTEROP",
    /* systemd and Docker */
    "INVOCATION_ID", "JOURNAL_STREAM", "SYSTEMD_EXEC_PID", "MANAGERPID", "MANAGERPIDFDID",
    "MAINPID", "MAINPIDFDID", "NOTIFY_SOCKET", "WATCHDOG_PID", "MEMORY_PRESSURE_WATCH",
    "MEMORY_PRESSURE_WRITE", "TRIGGER_PATH", "TRIGGER_TIMER_MONOTONIC_USEC",
    "TRIGGER_TIMER_REALTIME_USEC", "TRIGGER_UNIT", "HOSTNAME", NULL};

/* Returns the variables in which the store looks for its keys, up to a NULL. */
static const char *const *list_store_keys(const struct auto_request *request)
{
    static const char *const of_amazon[] = {"AWS_ACCESS_KEY_ID",
                                            "AWS_SECRET_ACCESS_KEY",
                                            "AWS_SESSION_TOKEN",
                                            "AWS_CREDENTIAL_EXPIRATION",
                                            "AWS_CONTAINER_AUTHORIZATION_TOKEN",
                                            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
                                            "AWS_CONTAINER_CREDENTIALS_FULL_URI",
                                            "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
                                            NULL};
    static const char *const of_azure[] = {"AZURE_STORAGE_KEY", "AZURE_STORAGE_SAS_TOKEN",
                                           "AZURE_STORAGE_CONNECTION_STRING", NULL};
    static const char *const none[] = {NULL};
    CLEANUP(location_done) struct location location = LOCATION_INIT;
    const char *folder = getenv("STASIS_STORE_VARIABLES");

    if ((folder && *folder) || location_parse(request->invocation->store, &location, NULL) < 0)
        return none;
    if (location.kind == LOCATION_S3 ||
        (location.kind == LOCATION_OCI && fnmatch("*.dkr[.-]ecr[.-]*", location.host, 0) == 0))
        return of_amazon;
    return location.kind == LOCATION_AZURE ? of_azure : none;
}

static bool is_given_by_option(const struct auto_request *request, const char *name)
{
    CLEANUP(free_ptr) char *start = text_format("%s=", name);
    size_t count = 0;
    const char *const *given = option_texts(request->invocation, "env", &count);

    for (size_t i = 0; i < count; i++) {
        if (text_starts_with(given[i], start))
            return true;
    }
    return false;
}

bool auto_variable_is_exempt(const struct auto_request *request, const char *name)
{
    if (is_given_by_option(request, name))
        return false;
    /* The library in the workload reads those for the GPU. */
    if (text_starts_with(name, "STASIS_"))
        return !text_starts_with(name, "STASIS_GPU_");
    /* Outside GNU screen, it is a likely name of a setting. */
    if (text_equal(name, "WINDOW"))
        return getenv("STY") != NULL;
    return text_is_one_of(name, session_variables) ||
           text_is_one_of(name, list_store_keys(request));
}

static void append_variable_name(struct buffer *names, const char *name)
{
    (void)buffer_printf(names, "%s%s", names->length ? ", " : "", name);
}

void auto_variables_note_former_keys(const struct auto_request *request, pid_t root,
                                     struct reporter *reporter)
{
    const char *const *key = list_store_keys(request);
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/environ", (int)root), *saved = NULL;
    CLEANUP(buffer_done) struct buffer names = BUFFER_INIT(NAMES_MAXIMUM);
    size_t length = 0;

    /* This fails if the copy has ended already. */
    if (!*key || file_read(AT_FDCWD, path, ENVIRONMENT_MAXIMUM, &saved, &length) < 0)
        return;
    for (; *key; key++) {
        const char *former = process_find_variable(saved, length, *key), *now = getenv(*key);

        if ((former || now) && !text_equal(former, now) && !is_given_by_option(request, *key))
            append_variable_name(&names, *key);
    }
    if (names.length > 0)
        reporter_notef(reporter, "The program still has the former values of %s [store-variables]",
                       names.data);
}

void auto_variables_note_shared_keys(const struct auto_request *request, struct reporter *reporter)
{
    const struct workload_user *user = request->workload->user;
    CLEANUP(buffer_done) struct buffer names = BUFFER_INIT(NAMES_MAXIMUM);

    if (!user || user->credentials.users[0] == 0)
        return;
    for (const char *const *key = list_store_keys(request); *key; key++) {
        if (getenv(*key) && !is_given_by_option(request, *key))
            append_variable_name(&names, *key);
    }
    if (names.length > 0)
        reporter_notef(reporter, "The user %s gets the keys of the store in %s [store-variables]",
                       user->name, names.data);
}
