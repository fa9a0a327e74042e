import { PageHeader } from '../../kit/Layout';

export function Runs() {
  return <PageHeader title="Runs" />;
}
