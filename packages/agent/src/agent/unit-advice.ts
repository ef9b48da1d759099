import { CassioError } from '@cassiopeia/protocol'

const UNIT = 'cassiopeia-agent'
const RESTART = `sudo systemctl restart ${UNIT}`

const RUN_AS_ROOT_ADVICE = [
  `The service ${UNIT} has no right to write other programs' files. To run it as root, type:`,
  `  sudo install -D -m 644 /usr/share/cassiopeia/agent-as-root.conf /etc/systemd/system/${UNIT}.service.d/root.conf`,
  `  sudo systemctl daemon-reload && ${RESTART}`,
].join('\n')

const LIFT_PROTECTION_ADVICE = [
  `The service ${UNIT} may not write to /usr, /boot and home directories. To lift that, type:`,
  `  sudo systemctl edit ${UNIT}    # add the lines [Service], ProtectSystem=no and ProtectHome=no`,
  `  ${RESTART}`,
].join('\n')

/** If the packaged systemd unit denied access to a file, adds advice on how to allow it. Pure. */
export function withUnitAdvice(
  error: CassioError,
  environment: Readonly<Record<string, string | undefined>>,
  isRoot: boolean,
): CassioError {
  // systemd sets this variable from the unit's StateDirectory=.
  const isPackaged = environment.STATE_DIRECTORY?.endsWith(`/${UNIT}`) === true
  const { code } = (error.cause ?? {}) as NodeJS.ErrnoException
  const isDenied = code === 'EROFS' || code === 'EACCES' || code === 'EPERM'
  if (!isPackaged || !isDenied || error.code !== 'CASSIO_CONFIG') return error
  return new CassioError(error.code, error.message, {
    advice: isRoot ? LIFT_PROTECTION_ADVICE : RUN_AS_ROOT_ADVICE,
  })
}
