import { useEffect, useRef, useState } from 'preact/hooks'
import { type FileLine, listFiles, pathOf, shortKey, uploadFile } from '../api/files'
import { type Problem, problemOf } from '../api/problem'
import { formatBytes, formatCount, formatTime, plural } from '../format'
import { ProblemNote } from '../parts/problem-note'
import { numeric, Table, untitled } from '../parts/table'
import { useAnswer } from '../parts/use-answer'
import { DeleteFileDialog } from './delete-file-dialog'

const FILES_MAX = 200

/** Lists files, and uploads new ones. Files are separate from keys. */
export function FilesView({ mayWrite }: { readonly mayWrite: boolean }) {
  const { answer, problem, isPending, again } = useAnswer(
    (signal) => listFiles(FILES_MAX, signal),
    [],
  )
  const [fileToDelete, setFileToDelete] = useState<FileLine>()
  const [outcome, setOutcome] = useState('')
  const finish = (said: string) => {
    setFileToDelete(undefined)
    setOutcome(said)
    again()
  }
  const files = answer?.lines.slice(0, FILES_MAX) ?? []
  return (
    <>
      <h1>Files</h1>
      <p class="lead">
        A file is named by a hash of its content. Uploading it again only raises its count.
      </p>
      {mayWrite && <Upload onDone={finish} />}
      <p role="status" class="done">
        {outcome}
      </p>
      {problem !== undefined && <ProblemNote problem={problem} />}
      <section aria-label="Files found" aria-busy={isPending}>
        {answer !== undefined && files.length === 0 && <p class="empty">There are no files yet.</p>}
        {files.length > 0 && (
          <FilesTable files={files} onDelete={mayWrite ? setFileToDelete : undefined} />
        )}
        {answer?.isCut && (
          <p>
            Only {plural(files.length, 'file')} are shown. <code>cassio files</code> lists all.
          </p>
        )}
      </section>
      {fileToDelete !== undefined && (
        <DeleteFileDialog
          file={fileToDelete}
          onClose={() => setFileToDelete(undefined)}
          onDone={finish}
        />
      )}
    </>
  )
}

interface FilesTableProps {
  readonly files: readonly FileLine[]
  readonly onDelete: ((file: FileLine) => void) | undefined
}

function FilesTable({ files, onDelete }: FilesTableProps) {
  const latestFirst = [...files].sort((a, b) => b.storedAtMs - a.storedAtMs)
  return (
    <Table
      label="Table of files"
      class="files"
      columns={[
        'Name',
        numeric('Size'),
        'Type',
        numeric('Uploads'),
        'Stored',
        'SHA-256',
        onDelete && untitled('Delete'),
      ]}
    >
      <tbody>
        {latestFirst.map((file) => (
          <tr key={file.key}>
            <th scope="row">
              <a class="key" href={pathOf(file)} target="_blank" rel="noreferrer">
                {file.name ?? shortKey(file)}
              </a>
            </th>
            <td class="number">{formatBytes(file.size)}</td>
            <td>{file.type}</td>
            <td class="number">{formatCount(file.references)}</td>
            <td class="time">{formatTime(file.storedAtMs)}</td>
            <td class="key" title={file.key}>
              {shortKey(file)}
            </td>
            {onDelete !== undefined && (
              <td>
                <button type="button" class="plain" onClick={() => onDelete(file)}>
                  Delete…
                </button>
              </td>
            )}
          </tr>
        ))}
      </tbody>
    </Table>
  )
}

function Upload({ onDone }: { readonly onDone: (said: string) => void }) {
  const [share, setShare] = useState<number>()
  const [problem, setProblem] = useState<Problem>()
  const aborter = useRef(new AbortController())
  // Leaving the view cancels the upload, as its outcome would not be shown.
  useEffect(() => () => aborter.current.abort(), [])
  const upload = async (field: HTMLInputElement) => {
    const [file] = field.files ?? []
    if (file === undefined) return
    setProblem(undefined)
    setShare(0)
    try {
      const { references } = await uploadFile(file, setShare, aborter.current.signal)
      const isNew = references === 1
      onDone(
        isNew
          ? `${file.name} is stored.`
          : `${file.name} was stored already. Its count is now ${references}.`,
      )
    } catch (error) {
      setProblem(problemOf(error))
    }
    // Otherwise the same file could not be chosen again.
    field.value = ''
    setShare(undefined)
  }
  return (
    <>
      <div class="tools">
        <label>
          Upload
          <input
            type="file"
            data-first
            disabled={share !== undefined}
            onChange={(event) => void upload(event.currentTarget)}
          />
        </label>
      </div>
      {share !== undefined && (
        <label class="progress">
          <span>{share < 1 ? 'Sending' : 'Writing to disk'}</span>
          <progress value={share} max={1} />
          <span>{Math.floor(share * 100)} %</span>
        </label>
      )}
      {problem !== undefined && <ProblemNote problem={problem} />}
    </>
  )
}
